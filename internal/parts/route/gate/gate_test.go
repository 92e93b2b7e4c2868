package gate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	gateNow     = int64(time.Hour)
	gateTimeout = int64(time.Second)
)

func serving() GroupState { return GroupState{Room: outstandingMax} }

// busyGate has measured 1 ms of delay for each of its pending requests.
func busyGate(pending int) *Gate {
	return &Gate{pending: pending, reads: delayModel{perRequest: int64(time.Millisecond)}, measured: gateNow}
}

// readTicket is a call of one read that arrives at gateNow.
func readTicket(timeout int64) *Ticket {
	deadline := after(gateNow, timeout)
	return &Ticket{Began: gateNow, Deadline: deadline, StartBy: deadline, Reads: 1}
}

func TestGateDecidesAboutANewCall(t *testing.T) {
	overload := func(g *Gate) {
		g.recordRefusal(readTicket(gateTimeout), gateNow)
		for range g.pending {
			g.Enqueue(readTicket(gateTimeout), &decision{})
		}
	}
	for name, c := range map[string]struct {
		pending int
		change  func(*Gate)
		state   GroupState
		timeout int64
		want    Arrival
	}{
		"short delay":             {250, nil, serving(), gateTimeout, Starts},
		"long delay":              {400, nil, serving(), gateTimeout, Waits},
		"no deadline":             {700, nil, serving(), never, Starts},
		"no load":                 {0, nil, serving(), 1000, Starts},
		"backlog in the router":   {1, nil, GroupState{}, never, Waits},
		"failover":                {700, nil, GroupState{Down: true}, gateTimeout, Starts},
		"old measurement":         {700, func(g *Gate) { g.measured = 1 }, serving(), gateTimeout, Starts},
		"overload":                {100, overload, serving(), gateTimeout, Refused},
		"overload, more time":     {100, overload, serving(), 3 * gateTimeout, Waits},
		"overload, no deadline":   {100, overload, serving(), never, Waits},
		"overload, then failover": {100, overload, GroupState{Down: true}, gateTimeout, Waits},
	} {
		g := busyGate(c.pending)
		if c.change != nil {
			c.change(g)
		}
		require.Equal(t, c.want, g.Arrive(readTicket(c.timeout), c.state, gateNow), name)
	}
}

func TestGateRefusesOnlyOnARecentMeasurement(t *testing.T) {
	g, timely, patient := busyGate(1000), readTicket(gateTimeout), readTicket(never)
	g.Enqueue(timely, &decision{})
	g.Enqueue(patient, &decision{})
	late := gateNow + gateTimeout
	g.Expire(serving(), late)
	require.Len(t, g.waiting, 2)
	g.measured = late
	g.Expire(serving(), late)
	require.Equal(t, []*Ticket{patient}, g.waiting)
	require.True(t, decisionOf(timely).refused)
	require.EqualValues(t, 1, g.unreported)
}

func TestGateStartsNoOverdueCallBetweenTicks(t *testing.T) {
	g, overdue, timely := busyGate(0), readTicket(gateTimeout), readTicket(gateTimeout)
	overdue.StartBy = gateNow
	g.Enqueue(overdue, &decision{})
	g.Enqueue(timely, &decision{})
	g.Advance(serving(), gateNow)
	require.Empty(t, g.waiting)
	require.True(t, decisionOf(overdue).refused)
	require.True(t, decisionOf(timely).admitted)
}

func TestGateForgetsCanceledCalls(t *testing.T) {
	g, admitted, waiting := busyGate(0), readTicket(gateTimeout), readTicket(gateTimeout)
	g.Enqueue(admitted, &decision{})
	g.Enqueue(waiting, &decision{})
	g.Advance(GroupState{Room: 1}, gateNow)
	require.Equal(t, 1, g.starting)
	g.Cancel(admitted)
	g.Cancel(waiting)
	g.Advance(serving(), gateNow)
	require.Zero(t, g.starting)
	require.Empty(t, g.waiting)
}

func TestGateStopsALateCommitOnlyInAnOverload(t *testing.T) {
	const remaining = int64(150 * time.Millisecond)
	g := busyGate(100)
	g.commit.perRequest = int64(time.Millisecond)
	require.False(t, g.isTooLate(gateTimeout, remaining, serving(), gateNow))
	g.Enqueue(readTicket(gateTimeout), &decision{})
	require.False(t, g.isTooLate(gateTimeout, remaining, serving(), gateNow), "a burst may use all of its time")
	g.recordRefusal(readTicket(gateTimeout), gateNow)
	require.True(t, g.isTooLate(gateTimeout, remaining, serving(), gateNow))
	require.False(t, g.isTooLate(gateTimeout, 2*remaining, serving(), gateNow))
	require.False(t, g.isTooLate(gateTimeout, remaining, GroupState{Down: true}, gateNow))
	require.False(t, g.isTooLate(gateTimeout, remaining, serving(), gateNow+gateTimeout/3), "the shard is silent")
}

// A held read is enqueued again when it stops waiting for its turn. Its time there must not be subtracted from the
// latency of the attempt, which would make the base zero.
func TestGateKeepsItsBaseAfterAHeldRead(t *testing.T) {
	const latency = int64(10 * time.Millisecond)
	g := &Gate{}
	g.observe(false, latency, 1, gateNow)
	g.Measure(Response{Load: 100, Latency: latency / 2, Held: true}, gateNow+latency)
	require.Equal(t, latency, g.reads.base)
	require.Zero(t, g.reads.perRequest)
}
