package shardserver

import (
	"context"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// nowMax limits the timestamps that are asked for at a time.
const nowMax = 4096

// undated are the transactions that came without a timestamp and wait for one. They share questions to the coordinator, and get one
// that was asked for since they came: another transaction may have ended just before that.
type undated struct {
	waiting []*preparing
	asking  bool
	common  int // those that wait for the timestamp that other shards get too
}

// manyTimestamps is a Router that returns the first of several timestamps.
type manyTimestamps interface {
	Timestamps(ctx context.Context, count int) (txn.Timestamp, error)
}

// date gets a timestamp for a transaction, and then admits it.
func (p *preparing) date() {
	s := p.server
	switch {
	case s.serving() == nil:
		p.failNotServing()
	case len(s.undated.waiting)+s.undated.common >= s.options.WaitsMax:
		p.failWaits(forCoordinator)
	case !p.onePhase:
		p.askForCommon()
	default:
		s.undated.waiting = append(s.undated.waiting, p)
		s.askForDates()
	}
}

// askForDates asks for the timestamps of all who wait, unless an earlier question is still open.
func (s *Server) askForDates() {
	if s.undated.asking || len(s.undated.waiting) == 0 {
		return
	}
	count := min(len(s.undated.waiting), nowMax)
	asking := s.undated.waiting[:count]
	s.undated.waiting, s.undated.asking = s.undated.waiting[count:], true
	s.turns.Call(s.options.CallTimeout, func(ctx context.Context) func() {
		dates, err := s.timestamps(ctx, count)
		for i, ts := range dates {
			asking[i].dated(ts)
		}
		return func() {
			for _, p := range asking {
				p.admitDated(err)
			}
			s.undated.asking = false
			s.askForDates()
		}
	})
}

func (s *Server) timestamps(ctx context.Context, count int) ([]txn.Timestamp, error) {
	dates := make([]txn.Timestamp, count)
	if router, ok := s.options.Router.(manyTimestamps); ok {
		first, err := router.Timestamps(ctx, count)
		if err != nil {
			return nil, err
		}
		for i := range dates {
			dates[i] = first + txn.Timestamp(i)
		}
		return dates, nil
	}
	for i := range dates {
		var err error
		if dates[i], err = s.options.Router.Timestamp(ctx); err != nil {
			return nil, err
		}
	}
	return dates, nil
}

// dated gives the transaction its timestamp, outside the turn.
func (p *preparing) dated(ts txn.Timestamp) {
	dated := *p.txn
	dated.TS, dated.Writes = ts, txn.WritesAt(p.writes, ts)
	p.txn, p.encoded = &dated, encodeDecided(&dated, p.onePhase)
}

func (p *preparing) admitDated(err error) {
	switch {
	case p.expired():
	case err != nil:
		p.fail(pb.Code_CODE_UNAVAILABLE, "the coordinator gives no timestamp: %v", err)
	default:
		p.admit()
	}
}
