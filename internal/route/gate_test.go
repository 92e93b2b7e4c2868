package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	gateNow     = int64(time.Hour)
	gateTimeout = int64(time.Second)
)

func serving() groupState { return groupState{room: DefaultOutstandingMax} }

// busyGate has measured 1 ms of delay for each of its pending requests.
func busyGate(pending int) *gate {
	return &gate{pending: pending, reads: delayModel{perRequest: int64(time.Millisecond)}, measured: gateNow}
}

// readTicket is a call of one read that arrives at gateNow.
func readTicket(timeout int64) *ticket {
	deadline := after(gateNow, timeout)
	return &ticket{began: gateNow, deadline: deadline, startBy: deadline, reads: 1}
}

func TestGateDecidesAboutANewCall(t *testing.T) {
	overload := func(g *gate) {
		g.recordRefusal(readTicket(gateTimeout), gateNow)
		for range g.pending {
			g.enqueue(readTicket(gateTimeout))
		}
	}
	for name, c := range map[string]struct {
		pending int
		change  func(*gate)
		state   groupState
		timeout int64
		want    arrival
	}{
		"short delay":             {300, nil, serving(), gateTimeout, arrivalStarts},
		"long delay":              {400, nil, serving(), gateTimeout, arrivalWaits},
		"no deadline":             {700, nil, serving(), never, arrivalStarts},
		"light load":              {loadMin - 1, nil, serving(), 1000, arrivalStarts},
		"backlog in the router":   {1, nil, groupState{}, never, arrivalWaits},
		"failover":                {700, nil, groupState{down: true}, gateTimeout, arrivalStarts},
		"old measurement":         {700, func(g *gate) { g.measured = 1 }, serving(), gateTimeout, arrivalStarts},
		"overload":                {100, overload, serving(), gateTimeout, arrivalRefused},
		"overload, more time":     {100, overload, serving(), 3 * gateTimeout, arrivalWaits},
		"overload, no deadline":   {100, overload, serving(), never, arrivalWaits},
		"overload, then failover": {100, overload, groupState{down: true}, gateTimeout, arrivalWaits},
	} {
		g := busyGate(c.pending)
		if c.change != nil {
			c.change(g)
		}
		require.Equal(t, c.want, g.arrive(readTicket(c.timeout), c.state, gateNow), name)
	}
}

func TestGateRefusesOnlyOnARecentMeasurement(t *testing.T) {
	g, timely, patient := busyGate(1000), readTicket(gateTimeout), readTicket(never)
	g.enqueue(timely)
	g.enqueue(patient)
	late := gateNow + gateTimeout
	g.expire(serving(), late)
	require.Len(t, g.waiting, 2)
	g.measured = late
	g.expire(serving(), late)
	require.Equal(t, []*ticket{patient}, g.waiting)
	require.False(t, <-timely.admitted)
	require.EqualValues(t, 1, g.unreported)
}

func TestGateStartsNoOverdueCallBetweenTicks(t *testing.T) {
	g, overdue, timely := busyGate(0), readTicket(gateTimeout), readTicket(gateTimeout)
	overdue.startBy = gateNow
	g.enqueue(overdue)
	g.enqueue(timely)
	g.advance(serving(), gateNow)
	require.Empty(t, g.waiting)
	require.False(t, <-overdue.admitted)
	require.True(t, <-timely.admitted)
}

func TestGateForgetsCanceledCalls(t *testing.T) {
	g, admitted, waiting := busyGate(0), readTicket(gateTimeout), readTicket(gateTimeout)
	g.enqueue(admitted)
	g.enqueue(waiting)
	g.advance(groupState{room: 1}, gateNow)
	require.Equal(t, 1, g.starting)
	g.cancel(admitted)
	g.cancel(waiting)
	g.advance(serving(), gateNow)
	require.Zero(t, g.starting)
	require.Empty(t, g.waiting)
}

func TestGateStopsALateCommitOnlyUnderLoad(t *testing.T) {
	const remaining = int64(150 * time.Millisecond)
	g := busyGate(100)
	g.commit.perRequest = int64(time.Millisecond)
	require.False(t, g.isTooLate(gateTimeout, remaining, serving(), gateNow))
	g.enqueue(readTicket(gateTimeout))
	require.True(t, g.isTooLate(gateTimeout, remaining, serving(), gateNow))
	require.False(t, g.isTooLate(gateTimeout/2, remaining, serving(), gateNow), "a burst may use four fifths of its time")
	require.False(t, g.isTooLate(gateTimeout, remaining, groupState{down: true}, gateNow))
	g.recordRefusal(readTicket(gateTimeout), gateNow)
	require.True(t, g.isTooLate(gateTimeout/2, remaining, serving(), gateNow), "but an overload may not")
	require.False(t, g.isTooLate(gateTimeout, remaining, serving(), gateNow+gateTimeout/2), "the shard is silent")
}

// A held read is enqueued again when it stops waiting for its turn. Its time there must not be subtracted from the
// latency of the attempt, which would make the base zero.
func TestGateKeepsItsBaseAfterAHeldRead(t *testing.T) {
	const latency = int64(10 * time.Millisecond)
	g := &group{}
	g.gate.observe(false, latency, 1, gateNow)
	q := request{group: g, load: 100, enqueued: gateNow, heldFor: gateTimeout}
	q.measure(nil, gateNow+latency)
	require.Equal(t, latency, g.gate.reads.base)
	require.Zero(t, g.gate.reads.perRequest)
}
