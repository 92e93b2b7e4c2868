package route_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// localNode responds to every request in the same way, but with ascending timestamps, once it is released.
type localNode struct {
	address  string
	response *pb.Response
	released chan struct{}
	calls    atomic.Int64
}

func (n *localNode) Advertise() string { return n.address }

func (n *localNode) Handle(_ *pb.Request, _ time.Time, respond func(*pb.Response)) {
	earlier := n.calls.Add(1) - 1
	<-n.released
	if issued := n.response.GetTimestamps(); issued != nil {
		respond(issuedFrom(issued.GetFirst() + uint64(earlier)))
	} else {
		respond(n.response)
	}
}

func issuedFrom(first uint64) *pb.Response {
	return &pb.Response{Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{First: first, Count: 1}}}
}

// The first timestamp of each node.
const fromC1, fromLocal, fromC2 = 1, 1000, 2000

// localScenario is a request for a timestamp while c1 is the known primary, of view 5.
type localScenario struct {
	address  string // of the local node
	response *pb.Response
	hung     bool          // the local node
	delay    time.Duration // of c1
	twice    bool          // a second request follows
	want     localOutcome
	rules    []omit.Rule // without any one of them, the outcome differs
}

type localOutcome struct {
	first txn.Timestamp // 0: the request has failed
	takes time.Duration // all requests
	calls int64         // of the local node
}

func (s localScenario) play(t *testing.T, omitted omit.Set) (outcome localOutcome) {
	synctest.Test(t, func(t *testing.T) {
		w, issued := newWorld(t), new(atomic.Uint64)
		c1 := w.node("c1", func(r received) {
			time.AfterFunc(s.delay, func() { r.answer(issuedFrom(issued.Add(1))) })
		})
		w.node("c2", func(r received) { r.answer(issuedFrom(fromC2)) })
		primary := &pb.Primary{View: 5, Replica: 1, Address: "c1"}
		c1.tell(&pb.WatchMapResponse{Map: theMap(1), Primaries: []*pb.Primary{primary}})
		node := &localNode{address: s.address, response: s.response, released: make(chan struct{})}
		r := w.router(func(o *route.Options) { o.Local = node })
		omitted.Apply(r)
		if s.hung {
			defer close(node.released)
		} else {
			close(node.released)
		}
		request := func() txn.Timestamp {
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			began := time.Now()
			got, err := r.Timestamp(ctx)
			require.True(t, err == nil || omitted != "", "%v", err)
			require.GreaterOrEqual(t, r.Bound(), got)
			outcome.takes += time.Since(began)
			return got
		}
		outcome.first = request()
		if s.twice {
			time.Sleep(time.Second)
			request()
		}
		synctest.Wait()
		outcome.calls = node.calls.Load()
	})
	return outcome
}

func localScenarios() map[string]localScenario {
	const overdue, slow, silent = route.DefaultBackoffMin, 12 * time.Millisecond, time.Hour
	refusal := func(e *pb.Error) *pb.Response { return &pb.Response{Body: &pb.Response_Error{Error: e}} }
	redirect := func(view uint64, to string) *pb.Response {
		return refusal(&pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, View: view, PrimaryAddress: to})
	}
	issued, unavailable := issuedFrom(fromLocal), refusal(&pb.Error{Code: pb.Code_CODE_UNAVAILABLE})
	return map[string]localScenario{
		"the primary": {
			address: "c1", response: issued,
			want: localOutcome{fromLocal, 0, 1}, rules: []omit.Rule{"route.RuleLocalFirst"},
		},
		"a backup is not used": {
			address: "c3", response: redirect(5, "c2"),
			want: localOutcome{fromC1, 0, 0}, rules: []omit.Rule{"route.RuleLocalOnlyIfPrimary"},
		},
		"withdrawn or closed": {
			address: "c1", response: unavailable,
			want: localOutcome{fromC1, 0, 1}, rules: []omit.Rule{"route.RuleRefusedLocalUsesNetwork"},
		},
		"withdrawn and slow": {
			address: "c1", response: unavailable, delay: slow,
			want: localOutcome{fromC1, slow, 1}, rules: []omit.Rule{"route.RulePollOnlyForOtherNodes"},
		},
		"deposed": {
			address: "c1", response: redirect(6, "c2"),
			want: localOutcome{fromC2, 0, 1}, rules: []omit.Rule{"route.RuleLocalRedirects"},
		},
		"hung": {
			address: "c1", response: issued, hung: true, twice: true, want: localOutcome{fromC1, overdue, 1},
			rules: []omit.Rule{"route.RuleOverdueLocalUsesNetwork", "route.RuleSkipHungLocal"},
		},
		"a hung backup of a slow primary": {
			address: "c3", response: unavailable, hung: true, delay: slow,
			want: localOutcome{fromC1, slow, 1}, rules: []omit.Rule{"route.RuleOnePollAtATime"},
		},
		"a backup of a slow primary": {
			address: "c3", response: redirect(5, "c1"), delay: slow, twice: true,
			want:  localOutcome{fromC1, 2 * slow, 2},
			rules: []omit.Rule{"route.RuleOverdueAllowsRoundTrips", "route.RuleLocalRedirectIsNewer"},
		},
		"it has replaced a silent primary": {
			address: "c3", response: issued, delay: silent, twice: true, want: localOutcome{fromLocal, overdue, 2},
			rules: []omit.Rule{"route.RulePollLocal", "route.RuleLocalReplacesPrimary"},
		},
		"it knows the successor of a silent primary": {
			address: "c3", response: redirect(6, "c2"), delay: silent,
			want: localOutcome{fromC2, overdue, 1}, rules: []omit.Rule{"route.RulePollLocal", "route.RuleLocalRedirects"},
		},
	}
}

func TestLocalTimestamps(t *testing.T) {
	for name, s := range localScenarios() {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, s.want, s.play(t, ""))
			if omit.Enabled {
				for i, rule := range s.rules {
					got := s.play(t, omit.Of(rule))
					t.Logf("%+v instead of %+v", got, s.want)
					require.NotEqual(t, s.want, got, "without the scenario's rule at index %d", i)
				}
			}
		})
	}
}

// Only a response shows the new primary here: no redirect and no map names it.
func TestAResponseOfANewPrimaryEndsTheWaitForASilentOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c1 := w.node("c1", never)
		w.node("c2", func(r received) {
			r.answer(&pb.Response{Body: &pb.Response_Bound{Bound: &pb.BoundResponse{Bound: fromC2}}})
		})
		c1.tell(&pb.WatchMapResponse{Map: theMap(1), Primaries: []*pb.Primary{{View: 5, Replica: 1, Address: "c1"}}})
		node := &localNode{address: "c2", response: issuedFrom(fromLocal), released: make(chan struct{})}
		close(node.released)
		r := w.router(func(o *route.Options) { o.Local = node })
		synctest.Wait()

		began := time.Now()
		defer r.PrefetchTimestamp().Discard() // the local node answers it once it is overdue
		go func() {
			time.Sleep(time.Millisecond)
			_, err := r.CommonTimestamp(t.Context(), txn.TxnID{}, 0)
			assert.NoError(t, err)
			assert.LessOrEqual(t, time.Since(began), 2*route.DefaultBackoffMin, "it needs no grace period")
		}()
		bound, err := r.RefreshBound(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, fromC2, bound)
		require.Equal(t, route.DefaultBackoffMin+timeouts.Suspect, time.Since(began))
	})
}
