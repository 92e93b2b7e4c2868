package coordinator

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Stale reads need to know how far timestamps have fallen behind real time; see package pace. The primary sends that
// lag with its timestamps. It also replicates it with the high-water mark, for its successor and for the watchers.

// recentLagMillis is how long after a delay timestamps count as still falling behind. It exceeds the interval between
// two refreshes of a primary that does not rest.
const recentLagMillis = 1000

// markWithLag is a RaiseMark that carries a lag. The lag is not part of state.State, because earlier releases ignore
// it.
type markWithLag struct {
	state.RaiseMark
	lag pace.Lag
}

// apply executes an operation, and keeps the lag of the current high-water mark.
func (s *Server) apply(operation state.Operation) error {
	var lag pace.Lag
	if raise, ok := operation.(markWithLag); ok {
		operation = raise.RaiseMark
		lag = raise.lag
	}
	before := s.state.Mark()
	err := s.state.Apply(operation)
	if s.state.Mark() != before {
		s.lag = lag
	}
	return err
}

// inheritedLag returns the lag with which a term begins. last is the largest timestamp that may have been issued. If
// that is further ahead than correct clocks allow, the clocks cannot tell for how long there was no primary.
func (s *Server) inheritedLag(last txn.Timestamp) pace.Lag {
	allowed := int64(aheadMillisMax)
	if last == s.state.Mark() {
		allowed += timeouts.BoundAheadMillis
	}
	clocks := s.readClocks()
	if clock := min(max(clocks.Own, clocks.Earliest), clocks.Latest); int64(last.Millis()) > clock/1000+allowed {
		return pace.Lag{Until: last, Millis: pace.Unknown}
	}
	return s.lag
}

// nextMark returns the operation that raises the high-water mark, if one is needed. While timestamps fall behind, the
// replicated lag must cover all up to the mark. That takes an extra operation when they begin to stand still.
func (s *Server) nextMark(t *term, nowMillis uint64) (raise markWithLag, need bool) {
	raise.Mark, need = s.oracle.NeedMark(nowMillis)
	raise.lag = t.pace.Observe(txn.TimestampAt(nowMillis), s.monotonicMicros())
	if raise.lag.Until.Millis()+recentLagMillis < nowMillis || !s.isAheadOfClock(nowMillis) {
		return raise, need
	}
	if mark := s.state.Mark(); !need && s.lag.Until < mark && mark < math.MaxUint64 {
		raise.Mark = mark + 1
		need = true
	}
	raise.lag = pace.Lag{Until: raise.Mark, Millis: pace.Unknown}
	return raise, need
}

// appendLag adds a lag to an encoded checkpoint. Protobuf merges messages that are concatenated.
func appendLag(checkpoint []byte, lag pace.Lag) ([]byte, error) {
	return proto.MarshalOptions{}.MarshalAppend(checkpoint, &pb.CoordinatorCheckpoint{Lag: wire.Lag(lag)})
}

// decodeLag returns the lag in an encoded checkpoint; every error is an ErrCheckpoint.
func decodeLag(checkpoint []byte) (pace.Lag, error) {
	var message pb.CoordinatorCheckpoint
	if err := proto.Unmarshal(checkpoint, &message); err != nil {
		return pace.Lag{}, fmt.Errorf("%w: %w", ErrCheckpoint, err)
	}
	return wire.ParseLag(message.GetLag()), nil
}
