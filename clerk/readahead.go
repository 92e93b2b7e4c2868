package clerk

import (
	"context"
	"errors"
	"time"

	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/txn"
)

// readAheadTimeout limits a readAhead, because the function may not need its keys.
const readAheadTimeout = time.Second

// readAhead reads keys from a snapshot before the function asks for them. It runs beside the checks of a viewMove, and
// no other read of the transaction waits for it.
type readAhead struct {
	txn      *Txn
	snapshot *Snapshot // nil without keys
	cancel   context.CancelFunc
	running  env.Group
	reads    map[string]workset.Read
	err      error
}

// startReadAhead sends the requests. The caller must call stop.
func (t *Txn) startReadAhead(ctx context.Context, at txn.Timestamp, oids []string) *readAhead {
	if len(oids) == 0 {
		return &readAhead{txn: t, cancel: func() {}}
	}
	a := &readAhead{txn: t, snapshot: t.snapshotAt(at), reads: make(map[string]workset.Read, len(oids))}
	ctx, a.cancel = env.WithTimeout(ctx, t.clerk.env, readAheadTimeout)
	a.running.Go(t.clerk.env, func() {
		a.err = a.snapshot.readForRun(ctx, oids, func(read workset.Read) { a.reads[read.Entry.OID] = read })
	})
	return a
}

func (a *readAhead) stop() {
	a.cancel()
	a.running.Wait(a.txn.clerk.env)
}

// await keeps the values if they belong to the run's snapshot. It ignores a failed request unless ctx has ended,
// because the function's own reads may still succeed.
func (a *readAhead) await(ctx context.Context) error {
	if a.snapshot == nil {
		return nil
	}
	t := a.txn
	err := t.lock.unlocked(ctx, func() error {
		a.running.Wait(t.clerk.env)
		if ctx.Err() != nil && errors.Is(a.err, ErrUnavailable) {
			return a.err
		}
		return nil
	})
	if err == nil && t.view.at == a.snapshot.timestamp { // rule: ReadAheadBelongsToSnapshot
		t.keepAhead(a.reads)
	}
	return err
}

// readAheadInView is a readAhead from the run's snapshot.
func (t *Txn) readAheadInView(ctx context.Context, oids []string) error {
	ahead := t.startReadAhead(ctx, t.view.at, oids)
	defer ahead.stop()
	return ahead.await(ctx)
}

// keepAhead stores values of the run's snapshot until the function asks for them.
func (t *Txn) keepAhead(reads map[string]workset.Read) {
	if len(reads) > 0 { // rule: SnapshotIsReadAhead
		t.run.Local.Known = reads // rule: AdvanceDropsReadAhead
		t.run.Local.KnownAt = t.clerk.env.Now()
	}
}
