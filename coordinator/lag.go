package coordinator

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Stale reads need to know how far timestamps have fallen behind real time; see package pace. The primary sends that
// lag with its timestamps. It also replicates it with the high-water mark, for its successor and for the watchers.

// markLag is the lag that is replicated with a high-water mark.
type markLag struct {
	pace.Lag
	// aheadMillis is how far timestamps were ahead of the clocks, and so how much more time they were going to lose.
	aheadMillis uint32
}

// after returns the lag once timestamps are only aheadMillis ahead of the clocks.
func (l markLag) after(aheadMillis int64) pace.Lag {
	lost := int64(l.Millis) + max(int64(l.aheadMillis)-max(aheadMillis, 0), 0)
	return pace.Lag{Until: l.Until, Millis: uint32(min(lost, pace.Unknown))}
}

// message returns nil if there is no lag.
func (l markLag) message() *pb.TimestampLag {
	message := wire.Lag(l.Lag)
	if message != nil {
		message.AheadMillis = l.aheadMillis
	}
	return message
}

func parseMarkLag(message *pb.TimestampLag) markLag {
	return markLag{Lag: wire.ParseLag(message), aheadMillis: message.GetAheadMillis()}
}

// markWithLag is a RaiseMark that carries a lag. The lag is not part of state.State, because earlier releases ignore
// it.
type markWithLag struct {
	state.RaiseMark
	lag markLag
}

// apply executes an operation, and keeps the lag of the current high-water mark.
func (s *Server) apply(operation state.Operation) error {
	var lag markLag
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

// millisAhead returns how far a time is ahead of the members' clocks.
func (s *Server) millisAhead(millis uint64) int64 {
	clocks := s.readClocks()
	return int64(millis) - min(max(clocks.Own, clocks.Earliest), clocks.Latest)/1000
}

// inheritedLag returns the lag with which a term begins. last is the largest timestamp that may have been issued. If
// that is further ahead than the last primary knew, the clocks cannot tell for how long there was no primary.
func (s *Server) inheritedLag(last txn.Timestamp) markLag {
	allowed := int64(s.lag.aheadMillis) + aheadMillisMax
	if last == s.state.Mark() {
		allowed += timeouts.BoundAheadMillis
	}
	if s.millisAhead(last.Millis()) > allowed {
		return markLag{Lag: pace.Lag{Until: last, Millis: pace.Unknown}}
	}
	return s.lag
}

// observePace records that timestamps have reached ts at a monotonic time, and returns their lag.
func (s *Server) observePace(t *term, ts txn.Timestamp, steadyMicros int64) pace.Lag {
	if t.pace == nil {
		t.pace = pace.NewTracker(t.inheritedLag.after(s.millisAhead(ts.Millis())))
	}
	return t.pace.Observe(ts, steadyMicros)
}

// nextMark returns the operation that raises the high-water mark, if one is needed. While timestamps are ahead, the
// replicated lag must cover all up to the mark. That takes an extra operation when they begin to stand still.
func (s *Server) nextMark(t *term, nowMillis uint64) (raise markWithLag, need bool) {
	raise.Mark, need = s.oracle.NeedMark(nowMillis)
	raise.lag.Lag = s.observePace(t, txn.TimestampAt(nowMillis), s.monotonicMicros())
	ahead := min(s.millisAhead(nowMillis), pace.Unknown)
	if ahead <= aheadMillisMax {
		return raise, need
	}
	raise.lag.aheadMillis = uint32(ahead)
	hasGrown := int64(raise.lag.after(0).Millis) > int64(s.lag.after(0).Millis)+aheadMillisMax
	if mark := s.state.Mark(); !need && (hasGrown || s.lag.Until < mark) && mark < math.MaxUint64 {
		raise.Mark = mark + 1
		need = true
	}
	raise.lag.Until = raise.Mark
	return raise, need
}

// appendLag adds a lag to an encoded checkpoint. Protobuf merges messages that are concatenated.
func appendLag(checkpoint []byte, lag markLag) ([]byte, error) {
	return proto.MarshalOptions{}.MarshalAppend(checkpoint, &pb.CoordinatorCheckpoint{Lag: lag.message()})
}

// decodeLag returns the lag in an encoded checkpoint; every error is an errCheckpoint.
func decodeLag(checkpoint []byte) (markLag, error) {
	var message pb.CoordinatorCheckpoint
	if err := proto.Unmarshal(checkpoint, &message); err != nil {
		return markLag{}, fmt.Errorf("%w: %w", errCheckpoint, err)
	}
	return parseMarkLag(message.GetLag()), nil
}
