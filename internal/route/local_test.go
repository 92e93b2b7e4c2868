package route_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// localNode responds to every request in the same way, once it is released.
type localNode struct {
	address  string
	response *pb.Response
	released chan struct{}
	calls    atomic.Int64
}

func (n *localNode) Advertise() string { return n.address }

func (n *localNode) Handle(_ *pb.Request, _ time.Time, respond func(*pb.Response)) {
	n.calls.Add(1)
	<-n.released
	respond(n.response)
}

func issuedFrom(first uint64) *pb.Response {
	return &pb.Response{Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{First: first, Count: 1}}}
}

func TestLocalTimestamps(t *testing.T) {
	const local, fromC1, fromC2, patience = 1000, 1, 2000, route.DefaultBackoffMin
	refusal := func(e *pb.Error) *pb.Response { return &pb.Response{Body: &pb.Response_Error{Error: e}} }
	redirect := func(view uint64) *pb.Response {
		return refusal(&pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, View: view, PrimaryAddress: "c2"})
	}
	for name, c := range map[string]struct {
		address      string // c1 is the known primary, of view 5
		response     *pb.Response
		hung, silent bool // the local node; c1
		want         txn.Timestamp
		takes        time.Duration
		calls        int64
	}{
		"the primary":          {address: "c1", response: issuedFrom(local), want: local, calls: 1},
		"a backup is not used": {address: "c3", response: redirect(5), want: fromC1},
		"withdrawn or closed": {
			address: "c1", response: refusal(&pb.Error{Code: pb.Code_CODE_UNAVAILABLE}), want: fromC1, calls: 1,
		},
		"deposed": {address: "c1", response: redirect(6), want: fromC2, calls: 1},
		"hung":    {address: "c1", response: issuedFrom(local), hung: true, want: fromC1, takes: patience, calls: 1},
		"it has replaced a silent primary": {
			address: "c3", response: issuedFrom(local), silent: true, want: local, takes: patience, calls: 1,
		},
		"it knows the successor of a silent primary": {
			address: "c3", response: redirect(6), silent: true, want: fromC2, takes: patience, calls: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, issued := newWorld(t), new(atomic.Uint64)
				c1 := w.node("c1", func(r received) { r.answer(issuedFrom(issued.Add(1))) })
				if c.silent {
					c1.handler(never)
				}
				w.node("c2", func(r received) { r.answer(issuedFrom(fromC2)) })
				primary := &pb.Primary{View: 5, Replica: 1, Address: "c1"}
				c1.tell(&pb.WatchMapResponse{Map: theMap(1), Primaries: []*pb.Primary{primary}})
				node := &localNode{address: c.address, response: c.response, released: make(chan struct{})}
				r := w.router(func(o *route.Options) { o.Local = node })
				if c.hung {
					defer close(node.released)
				} else {
					close(node.released)
				}
				synctest.Wait()

				began := time.Now()
				got, err := r.Timestamp(t.Context())
				require.NoError(t, err)
				require.Equal(t, c.want, got)
				require.GreaterOrEqual(t, r.Bound(), got)
				if c.hung {
					time.Sleep(time.Second)
					began = began.Add(time.Second)
					_, err = r.Timestamp(t.Context())
					require.NoError(t, err, "without another delay, or another call")
				}
				require.Equal(t, c.takes, time.Since(began))
				require.Equal(t, c.calls, node.calls.Load())
			})
		})
	}
}
