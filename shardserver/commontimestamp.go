package shardserver

import (
	"context"
	"errors"

	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	"github.com/viewline/viewline/txn"
)

// commonTimestamps is a Router that asks the coordinator for the timestamp of a transaction, which all its shards get. It returns 0 if the
// transaction gets none.
type commonTimestamps interface {
	CommonTimestamp(ctx context.Context, id txn.TxnID, earlier txn.Timestamp) (txn.Timestamp, error)
}

// askForCommon gets the timestamp of a transaction with other shards.
func (p *preparing) askForCommon() {
	s := p.server
	router, ok := s.options.Router.(commonTimestamps)
	if !ok {
		p.admitCommon(0, nil)
		return
	}
	s.undated.common++
	s.turns.Call(s.options.CallTimeout, func(ctx context.Context) func() {
		ts, err := router.CommonTimestamp(ctx, p.txn.ID, p.before)
		if ts > 0 {
			p.dated(ts)
		}
		return func() {
			s.undated.common--
			p.admitCommon(ts, err)
		}
	})
}

// admitCommon refuses a transaction that gets no timestamp. Its clerk then asks for one itself.
func (p *preparing) admitCommon(ts txn.Timestamp, err error) {
	older := errors.Is(err, route.ErrInvalidArgument) || errors.Is(err, route.ErrDenied) // a coordinator of an older release
	if ts > 0 || err != nil && !older {
		p.admitDated(err)
		return
	}
	verdict := txn.Verdict{Status: txn.StatusRefused, Reason: txn.NeedsNewerTimestamp, Attempt: p.txn.Attempt, Shard: p.server.options.Shard}
	p.server.counts.refused(verdict)
	p.leavesPlace()
	p.answerVerdict(wire.Verdict(verdict))
}
