package clerk_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/tree"
)

// slowCommits delays a clerk's commits by 50 ms, as those of a distant client are.
type slowCommits struct{ grpc.ClientStream }

func (s slowCommits) SendMsg(message any) error {
	frame, _ := message.(*pb.SessionRequest)
	if slices.ContainsFunc(frame.GetRequests(), func(r *pb.Request) bool { return r.GetCommitOnePhase() != nil }) {
		time.Sleep(50 * time.Millisecond)
	}
	return s.ClientStream.SendMsg(message)
}

func withSlowCommits(
	ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, d, c, method, o...)
	return slowCommits{stream}, err
}

// worker has a session with the node /worker.
type worker struct {
	cluster *cluster.Cluster
	clerk   *clerk.Clerk
	tree    *tree.Tree
	session *tree.Session
}

func runWorker(t *testing.T, omitted omit.Set, test func(*testing.T, *worker)) {
	runWorkerWith(t, 0, omitted, test)
}

func runWorkerWith(t *testing.T, mode clerk.Concurrency, omitted omit.Set, test func(*testing.T, *worker)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		options := cluster.Options{Backend: backend, Replicas: 1, Coordinators: 1}
		clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
			w := &worker{cluster: c, clerk: clustertest.ClerkWith(t, c, clerk.Options{Concurrency: mode})}
			omitted.Apply(w.clerk)
			var err error
			w.tree, err = tree.New(w.clerk, "app")
			require.NoError(t, err)
			w.session, err = w.tree.OpenSession(t.Context(), time.Minute)
			require.NoError(t, err)
			_, err = w.tree.CreateWith(t.Context(), "/worker", nil, tree.CreateOptions{Session: w.session.ID()})
			require.NoError(t, err)
			test(t, w)
		})
	}
}

// losesAnAdd checks the worker's node, and moves the value of a counter with a TTL to another key. Meanwhile a distant
// client's Add commits below the counter's newest version, and the session is renewed.
func losesAnAdd(t *testing.T, w *worker) bool {
	ctx := within(t)
	distant := clustertest.ClerkWith(t, w.cluster, clerk.Options{
		DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(withSlowCommits)},
	})
	require.NoError(t, w.clerk.PutFor(ctx, "counter", []byte("0"), time.Hour))
	_, err := distant.Get(ctx, "counter") // connects
	require.NoError(t, err)
	added := make(chan error, 1)
	go func() { added <- distant.Add(ctx, "counter", 100) }()
	time.Sleep(20 * time.Millisecond)
	require.NoError(t, w.clerk.Add(ctx, "counter", 1))
	runs := 0
	require.NoError(t, w.clerk.Update(ctx, func(tx *clerk.Txn) error {
		if _, err := w.tree.In(tx).Get(ctx, "/worker"); err != nil {
			return err
		}
		value, err := tx.Get(ctx, "counter")
		runs++
		if runs == 1 {
			require.NoError(t, errors.Join(<-added, w.session.Renew(ctx)))
		}
		return errors.Join(err, tx.Put("total", value), tx.PutFor("counter", []byte("0"), time.Hour))
	}))
	total, err := w.clerk.Get(ctx, "total")
	require.NoError(t, err)
	return string(total) != "101"
}

// Either rule alone prevents this.
func TestRenewalHidesNoAdd(t *testing.T) {
	runWorker(t, "", func(t *testing.T, w *worker) { require.False(t, losesAnAdd(t, w)) })
	t.Run("without both rules", func(t *testing.T) {
		testutil.SkipUnlessMutants(t)
		omitted := omit.Of("clerk.RuleTolerantReadsOnly", "clerk.RuleRenewalsOnly")
		runWorker(t, omitted, func(t *testing.T, w *worker) { require.True(t, losesAnAdd(t, w)) })
	})
}

// commitsAfterRenewal reports whether a transaction commits if the session is renewed after its function.
func (w *worker) commitsAfterRenewal(t *testing.T, function func(tx *clerk.Txn)) bool {
	tx := w.clerk.Begin()
	function(tx)
	time.Sleep(10 * time.Millisecond)
	require.NoError(t, w.session.Renew(within(t)))
	_, err := tx.Commit(within(t))
	if err != nil {
		require.ErrorIs(t, err, clerk.ErrAborted)
	}
	return err == nil
}

func (w *worker) readNode(t *testing.T, tx *clerk.Txn) {
	_, err := w.tree.In(tx).Get(within(t), "/worker")
	require.NoError(t, err)
}

// A program that reads a tree's keys itself, for example to copy them, sees their expiry too.
func TestOnlyTheTreeToleratesRenewals(t *testing.T) {
	runWorker(t, omit.Of("clerk.RuleTolerantReadsOnly"), func(t *testing.T, w *worker) {
		get := func(tx *clerk.Txn) {
			_, err := tx.Get(within(t), "tree/app/v/root/worker")
			require.NoError(t, err)
		}
		require.True(t, w.commitsAfterRenewal(t, func(tx *clerk.Txn) { w.readNode(t, tx) }))
		require.Equal(t, omit.Enabled, w.commitsAfterRenewal(t, func(tx *clerk.Txn) {
			w.readNode(t, tx)
			get(tx)
		}))
		require.False(t, w.commitsAfterRenewal(t, func(tx *clerk.Txn) {
			get(tx)
			w.readNode(t, tx)
		}))
		require.False(t, w.commitsAfterRenewal(t, func(tx *clerk.Txn) {
			w.readNode(t, tx)
			for _, err := range tx.Scan(within(t), clerk.Prefix("tree/"), clerk.ScanOptions{}) {
				require.NoError(t, err)
			}
		}))
	})
}

func TestOnlyRenewalsAreTolerated(t *testing.T) {
	runWorker(t, omit.Of("clerk.RuleRenewalsOnly"), func(t *testing.T, w *worker) {
		require.Equal(t, omit.Enabled, w.commitsAfterRenewal(t, func(tx *clerk.Txn) {
			w.readNode(t, tx)
			_, err := w.tree.Set(within(t), "/worker", []byte("changed"))
			require.NoError(t, err)
		}))
	})
}
