package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// A restore transaction has at most loadObjects keys, and is closed after the key that exceeds loadBytes.
	loadObjects = 500
	loadBytes   = 256 << 10
	// loadsMax bounds the bytes of all batches that are not sent yet.
	loadsMax = 32 << 20
	// commitTimeout is how long a restore waits for a shard without a primary.
	commitTimeout = time.Minute
)

// loader writes keys into a cluster in batches, with one transaction in flight for each shard.
type loader struct {
	ctx     context.Context // ends when a transaction has failed
	fail    context.CancelCauseFunc
	clerk   *clerk.Clerk
	loads   map[uint32]*load // by shard
	waiting int              // bytes in all loads
	sending sync.WaitGroup
}

// load is the queue of writes for one shard.
type load struct {
	objects  []*pb.BackupObject
	bytes    int
	queue    chan []*pb.BackupObject
	inFlight sync.WaitGroup // transactions in flight
}

func newLoader(ctx context.Context, c *clerk.Clerk) *loader {
	l := &loader{clerk: c, loads: map[uint32]*load{}}
	l.ctx, l.fail = context.WithCancelCause(ctx)
	return l
}

// delete queues the deletion of a key.
func (l *loader) delete(oid string) error {
	return l.add(&pb.BackupObject{Oid: []byte(oid), State: pb.BackupState_BACKUP_STATE_ABSENT})
}

func (l *loader) add(object *pb.BackupObject) error {
	shard := l.clerk.ShardOf(string(object.GetOid()))
	to := l.loads[shard]
	if to == nil {
		to = &load{queue: make(chan []*pb.BackupObject, 1)}
		l.loads[shard] = to
		l.sending.Go(func() { l.send(to) })
	}
	size := len(object.GetOid()) + len(object.GetValue()) + objectBytes
	to.objects, to.bytes, l.waiting = append(to.objects, object), to.bytes+size, l.waiting+size
	if len(to.objects) >= loadObjects || to.bytes >= loadBytes {
		return l.pass(to)
	}
	if l.waiting < loadsMax {
		return nil
	}
	return l.passAll()
}

// pass hands a shard's current batch to its goroutine.
func (l *loader) pass(to *load) error {
	if len(to.objects) == 0 {
		return context.Cause(l.ctx)
	}
	to.inFlight.Add(1)
	select {
	case to.queue <- to.objects:
	case <-l.ctx.Done():
		to.inFlight.Done()
		return context.Cause(l.ctx)
	}
	l.waiting -= to.bytes
	to.objects, to.bytes = nil, 0
	return nil
}

func (l *loader) passAll() error {
	for _, to := range l.loads {
		if err := l.pass(to); err != nil {
			return err
		}
	}
	return nil
}

// settle waits until all batches are committed.
func (l *loader) settle() error {
	err := l.passAll()
	for _, to := range l.loads {
		to.inFlight.Wait()
	}
	return errors.Join(err, context.Cause(l.ctx))
}

// end calls settle and stops the goroutines.
func (l *loader) end() error {
	err := l.settle()
	for _, to := range l.loads {
		close(to.queue)
	}
	l.sending.Wait()
	l.fail(nil)
	return err
}

// send writes the transactions of a shard, one after the other.
func (l *loader) send(to *load) {
	for objects := range to.queue {
		if l.ctx.Err() == nil {
			if err := l.commit(objects); err != nil {
				l.fail(err)
			}
		}
		to.inFlight.Done()
	}
}

func (l *loader) commit(objects []*pb.BackupObject) error {
	limited, cancel := context.WithTimeout(l.ctx, commitTimeout)
	defer cancel()
	err := l.clerk.Update(limited, func(tx *clerk.Txn) (err error) {
		for _, object := range objects {
			oid := string(object.GetOid())
			switch {
			case object.GetState() == pb.BackupState_BACKUP_STATE_ABSENT:
				err = errors.Join(err, tx.Delete(oid))
			case object.GetExpires() != 0:
				err = errors.Join(err, tx.PutUntil(oid, object.GetValue(), txn.Timestamp(object.GetExpires())))
			default:
				err = errors.Join(err, tx.Put(oid, object.GetValue()))
			}
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("backup: writing %.100q and %d more: %w", objects[0].GetOid(), len(objects)-1, err)
	}
	return nil
}
