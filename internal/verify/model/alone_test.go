//go:build e2e

package model

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func runAlone(t *testing.T, backend string, seed uint64, in injection) (counts map[string]int, verdict error) {
	layout := cluster.Options{Coordinators: 1, Replicas: 1, Shards: 2, Backend: backend}
	clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
		var connected *clerk.Clerk
		dial := func(_ int, configure func(*clerk.Options)) *clerk.Clerk {
			o := c.ClerkOptions()
			configure(&o)
			o.DialOptions = append(o.DialOptions, wrapStreams(func(s grpc.ClientStream) grpc.ClientStream {
				return faultyStream{s, in}
			}))
			var err error
			connected, err = clerk.Dial(t.Context(), o)
			require.NoError(t, err)
			return connected
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		counts, verdict = RunAlone(ctx, Options{Seed: seed, Dial: dial}, 500)
		connected.Close()
	})
	return counts, verdict
}

func TestRunAloneAcceptsACorrectCluster(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		for seed := range uint64(2) {
			counts, err := runAlone(t, backend, seed, injection{})
			require.NoError(t, err)
			for _, outcome := range []error{
				nil, clerk.ErrCondition, clerk.ErrBounds, clerk.ErrUnfit, txn.ErrLimit, errDeclined, errPanic,
			} {
				require.Positive(t, counts[fmt.Sprint("outcome: ", outcome)], outcome)
			}
		}
	}
}

// injectionsAlone has the errors that need neither a competitor nor an expiry.
func injectionsAlone() map[string]injection {
	all := map[string]injection{
		"a needless conflict": {response: func(r *pb.Response) {
			if verdict := r.GetVerdict(); verdict.GetReason() == pb.Reason_REASON_CONDITION {
				verdict.Reason = pb.Reason_REASON_STALE_READ
			}
		}},
		"a lost expiry": {write: func(w *txn.WriteEntry) { w.Until = 0 }},
		"a lost TTL":    {write: func(w *txn.WriteEntry) { w.Lasts = 0 }},
	}
	for _, name := range []string{
		"ignored conditions", "a lost write", "ignored bounds", "a wrong operation", "a wrong snapshot",
	} {
		all[name] = injections()[name]
	}
	return all
}

func TestRunAloneFindsInjectedErrors(t *testing.T) {
	for name, in := range injectionsAlone() {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(50) {
				if _, err := runAlone(t, cluster.BackendVR, seed, in); err != nil {
					require.Regexp(t, "the model|had a conflict", err.Error())
					require.NotContains(t, err.Error(), clerk.ErrRefused.Error(), "the injection has made a malformed request")
					t.Logf("seed %d: %.150v", seed, err)
					return
				}
			}
			t.Fatal("no run has found it")
		})
	}
}
