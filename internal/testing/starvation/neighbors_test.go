package starvation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/stamplog"
)

// eagerCallsMax is the number of calls after which a neighbor slows down, to save CPU time.
const eagerCallsMax = 600

func (s *stage) startNeighbors(ctx context.Context) {
	for i, n := range s.neighbors {
		for j := range n.callers {
			caller := &neighborCaller{stage: s, neighbor: n, dice: newDice(s.seed, uint64(100*(i+1)+j)), clerk: s.near}
			caller.name = fmt.Sprint("log", i, j)
			if n.sharesClerk {
				caller.clerk = s.far
			}
			if n.kind == neighborFollow {
				caller.follower = &stamplog.Follower{Log: stampedLog}
				s.followers = append(s.followers, caller.follower)
			}
			s.callers.Go(func() { caller.run(ctx) })
		}
	}
}

// neighborCaller is one caller of a neighbor.
type neighborCaller struct {
	*stage
	neighbor
	dice  dice
	clerk *clerk.Clerk
	name  string
	// follower is nil for the other kinds.
	follower *stamplog.Follower
}

func (n *neighborCaller) run(ctx context.Context) {
	for calls := 0; sleep(ctx, n.nextGap(calls)) == nil; calls++ {
		a := access{
			span: span{n.now(), forever}, key: n.nextKey(), sent: forever,
			isWrite: n.kind.writes(), fromBegin: n.kind == neighborBegin,
		}
		var index int
		n.locked(func(r *record) {
			index = len(r.accesses)
			r.accesses = append(r.accesses, a)
		})
		err := n.call(ctx, a.key, func() { n.locked(func(r *record) { r.accesses[index].sent = n.now() }) })
		n.locked(func(r *record) {
			r.accesses[index].to = n.now()
			if errors.Is(err, clerk.ErrAborted) {
				r.accesses[index].sent = forever
			}
		})
		if err != nil {
			_ = sleep(ctx, time.Millisecond) // a call may fail without taking any time
		}
	}
}

// nextGap is longer during most of a fault, whose runs do not count.
func (n *neighborCaller) nextGap(calls int) time.Duration {
	gap := n.gap
	if calls > eagerCallsMax {
		gap = max(gap, n.duration()/2, 20*time.Millisecond)
	}
	gap = time.Duration(float64(gap) * (0.5 + n.dice.Float64()))
	n.locked(func(r *record) {
		if r.fault != nil && n.now() > r.fault.from+100*time.Millisecond && n.now() < r.fault.to {
			untilEnd := r.fault.from + n.fault.duration - n.now()
			gap = max(gap, min(untilEnd, time.Second))
		}
	})
	return gap
}

func (n *neighborCaller) nextKey() (key string) {
	switch n.area {
	case areaDue:
		return n.dueKey(time.Duration(n.dice.Int64N(int64(n.duration()))) / 2)
	case areaPage:
		n.locked(func(r *record) { key = fmt.Sprint(n.key(areaPage, len(r.runs)), "/", n.dice.IntN(20)) })
		return key
	case areaLog:
		return string(stampedLog)
	case areaItems:
		return n.key(areaItems, n.dice.IntN(2*n.items+20))
	default:
		return n.key(n.area, n.dice.IntN(4))
	}
}

// call makes one call, and reports when each commit begins.
func (n *neighborCaller) call(ctx context.Context, key string, commits func()) error {
	function := func(tx *clerk.Txn) error {
		defer commits()
		return n.function(ctx, tx, key)
	}
	switch n.kind {
	case neighborGet:
		_, err := n.clerk.GetMulti(ctx, key)
		return err
	case neighborView:
		return n.clerk.View(ctx, func(s *clerk.Snapshot) error {
			_, err := s.GetMulti(ctx, key)
			return err
		})
	case neighborFollow:
		return n.follower.CatchUp(ctx, n.clerk)
	case neighborBegin:
		tx := n.clerk.Begin()
		defer tx.Abort()
		if err := function(tx); err != nil {
			return err
		}
		_, err := tx.Commit(ctx)
		return err
	default:
		return n.clerk.Update(ctx, function)
	}
}

func (n *neighborCaller) function(ctx context.Context, tx *clerk.Txn, key string) error {
	value := fmt.Append(nil, n.dice.Int32())
	switch n.kind {
	case neighborAdd:
		return tx.Add(key, 1)
	case neighborPut:
		return tx.Put(key, value)
	case neighborDelete:
		if n.dice.percent(50) {
			return tx.Delete(key)
		}
		return tx.Put(key, value)
	default:
	}
	if _, err := tx.GetMulti(ctx, key); err != nil {
		return err
	}
	if err := sleep(ctx, n.work); err != nil || !n.kind.writes() {
		return err
	}
	if n.kind == neighborMulti {
		return errors.Join(tx.Put(key, value), n.putOnEveryShard(tx, n.name))
	}
	return tx.Put(key, value)
}

// startBystanders starts two callers for each shard, of which one uses the clerk of the call.
func (s *stage) startBystanders(ctx context.Context) {
	for shard := uint32(1); shard <= uint32(s.shards); shard++ {
		s.callers.Go(func() { s.standBy(ctx, s.apart, shard) })
		s.callers.Go(func() { s.standBy(ctx, s.far, shard) })
	}
}

func (s *stage) standBy(ctx context.Context, through *clerk.Clerk, shard uint32) {
	sharesClerk := through == s.far
	key := s.keyOn(shard, fmt.Sprint("bystander", shard, sharesClerk))
	d := newDice(s.seed, uint64(shard))
	gapMax := 2 * time.Second
	if s.fault.crowd > 0 {
		gapMax = crowdTime / 8
	}
	gap := min(max(s.duration(), 10*time.Millisecond), gapMax)
	for sleep(ctx, between(d, gap/2, 2*gap)) == nil {
		v := visit{shard: shard, sharesClerk: sharesClerk}
		v.from = s.now()
		switch d.IntN(3) {
		case 0:
			_, v.err = through.GetMulti(ctx, key)
		case 1:
			v.err = through.Put(ctx, key, []byte("0"))
		default:
			_, v.err = through.AddWithin(ctx, key, 1, 0, 1<<30)
		}
		v.to = s.now()
		if ctx.Err() != nil { // only its time so far is judged
			v.err = nil
		}
		s.locked(func(*record) { s.visits = append(s.visits, v) })
		gap = min(gap+gap/4, gapMax)
	}
}
