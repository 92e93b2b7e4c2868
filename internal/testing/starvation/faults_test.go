package starvation

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/manage"
)

const (
	// recoveryMax limits a move, and the time until the clerks can write again.
	recoveryMax = time.Minute
	// crowdTime is how long a crowd calls.
	crowdTime = 1500 * time.Millisecond
)

// injectFault injects any fault but a stall, and returns after the recovery. The recovery ends when the clerks of the
// call and of its neighbors have written on every shard. If calling ends, the fault is omitted or cut short.
func (s *stage) injectFault(calling context.Context) error {
	if sleep(calling, s.fault.offset) != nil {
		return nil // the call has ended before the fault
	}
	faulty := &span{s.now(), forever}
	s.locked(func(r *record) { r.fault = faulty })
	defer s.locked(func(*record) { faulty.to = s.now() })
	ctx, cancel := context.WithTimeout(s.t.Context(), s.fault.duration+recoveryMax)
	defer cancel()
	if err := s.disrupt(ctx, calling); err != nil {
		return err
	}
	return errors.Join(s.probe(ctx, s.near), s.probe(ctx, s.far))
}

func (s *stage) disrupt(ctx, calling context.Context) error {
	address := s.address(s.fault.group)
	ends := time.Now().Add(s.fault.duration)
	hold := func() { _ = sleep(calling, time.Until(ends)) }
	switch s.fault.kind {
	case faultLink:
		s.network.Pause(farEndpoint)
		hold()
		s.network.Resume(farEndpoint)
	case faultReset:
		s.network.Reset(farEndpoint)
	case faultOutage:
		s.network.Pause(address)
		inDoubt := s.leaveInDoubt(ctx)
		s.runCrowd(ctx, inDoubt)
		hold()
		s.network.Resume(address)
	case faultRestart:
		if err := s.stopNode(address); err != nil {
			return err
		}
		hold()
		return s.startNode(address)
	case faultFailover:
		place, err := s.near.WhoServes(ctx, s.keyOn(s.fault.group, "probe"))
		if err != nil {
			return err
		}
		return s.stopNode(place.Primary.Address)
	default:
		return s.move(ctx, s.nextShard())
	}
	return nil
}

// leaveInDoubt prepares a transaction that also needs the unreachable shard, and returns its keys on another shard.
func (s *stage) leaveInDoubt(ctx context.Context) (keys []string) {
	if s.fault.inDoubt == 0 {
		return nil
	}
	for i := range s.fault.inDoubt {
		keys = append(keys, s.keyInDoubt(i))
	}
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	_ = s.near.Update(ctx, func(tx *clerk.Txn) error { // its outcome is unknown
		err := tx.Put(s.keyOn(s.fault.group, "doubt"), nil)
		for _, key := range keys {
			err = errors.Join(err, tx.Put(key, nil))
		}
		return err
	})
	return keys
}

func (s *stage) keyInDoubt(i int) string { return s.keyOn(s.nextShard(), fmt.Sprint("doubt", i)) }

func (p *program) nextShard() uint32 { return p.fault.group%uint32(p.shards) + 1 }

// runCrowd lets many callers of the call's clerk use the keys in doubt.
func (s *stage) runCrowd(ctx context.Context, inDoubt []string) {
	ctx, cancel := context.WithCancel(ctx)
	defer time.AfterFunc(crowdTime, cancel).Stop()
	var crowd sync.WaitGroup
	defer crowd.Wait()
	for i := range s.fault.crowd {
		key, own := inDoubt[i%len(inDoubt)], s.keyOn(s.nextShard(), fmt.Sprint("crowd", i))
		crowd.Go(func() {
			// The callers arrive over some time, so that they are no burst.
			for gap := time.Duration(i) * time.Millisecond / 2; sleep(ctx, gap) == nil; gap = 50 * time.Millisecond {
				_ = s.callInDoubt(ctx, key, own) // it cannot succeed
			}
		})
	}
}

func (s *stage) callInDoubt(ctx context.Context, key, own string) error {
	if s.fault.crowdUse == crowdGets {
		_, err := s.far.Get(ctx, key)
		return err
	}
	return s.far.Update(ctx, func(tx *clerk.Txn) error {
		switch s.fault.crowdUse {
		case crowdScans:
			for _, err := range tx.Scan(ctx, clerk.Key(key), clerk.ScanOptions{}) {
				if err != nil {
					return err
				}
			}
			return nil
		case crowdExpects:
			return errors.Join(tx.Expect(key, nil), tx.Put(own, nil))
		case crowdWrites:
			_, err := tx.GetMulti(ctx, key)
			return errors.Join(err, tx.Put(own, nil))
		default:
			_, err := tx.GetMulti(ctx, key)
			return err
		}
	})
}

// move moves all keys that the fault's shard had at the start.
func (s *stage) move(ctx context.Context, to uint32) error {
	options := manage.Options{Coordinators: []string{s.address(0)}}
	options.DialOptions = server.DialThrough(s.network, nearEndpoint)
	manager, err := manage.Dial(ctx, options)
	if err != nil {
		return err
	}
	defer manager.Close()
	slots := []int{int(s.fault.group) - 1}
	if s.splits == nil {
		slots = nil
		for slot, shard := range placement.Even([]uint32{1, 2, 3}[:s.shards]) {
			if shard == s.fault.group {
				slots = append(slots, slot)
			}
		}
	}
	if err := manager.EnableMoves(ctx, manage.ChangeOptions{}); err != nil {
		return err
	}
	if _, err := manager.MoveSlots(ctx, slots, to, manage.ChangeOptions{}); err != nil {
		return err
	}
	_, err = manager.WaitForMoves(ctx, nil)
	return err
}
