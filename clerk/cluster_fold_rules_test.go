package clerk_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// countFromTen adds 1 to a counter that begins at 10.
func countFromTen(t *testing.T, c *clerk.Clerk, key string) {
	assert.NoError(t, c.Update(within(t), func(tx *clerk.Txn) error {
		return errors.Join(tx.SetIfAbsent(key, []byte("10")), tx.AddBounded(key, 1, 0, 100))
	}))
}

func requireValue(t *testing.T, c *clerk.Clerk, key, want string) {
	got, err := c.Get(within(t), key)
	require.NoError(t, err)
	require.Equal(t, want, string(got))
}

func TestFoldedAddDoesNotTakeAnAbsentKeyForZero(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		connected := clustertest.Clerk(t, c)
		countFromTen(t, connected, "with")
		requireValue(t, connected, "with", "11")
		if omit.Enabled {
			omit.Of("workset.RuleFoldExcludesAbsent").Apply(connected)
			countFromTen(t, connected, "without")
			requireValue(t, connected, "without", "1")
		}
	})
}

// readInterceptor calls a function before it passes on the response to a read.
type readInterceptor struct {
	grpc.ClientStream
	before func()
}

func (s readInterceptor) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	frame, _ := message.(*pb.SessionResponse)
	if slices.ContainsFunc(frame.GetResponses(), func(r *pb.Response) bool { return r.GetRead() != nil }) {
		s.before()
	}
	return err
}

// Another clerk creates the key just after this one has found it absent.
func TestFoldedKeyIsCreatedOnce(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		other := clustertest.Clerk(t, c)
		countTwice := func(key string, omitted omit.Set) {
			overtake := sync.OnceFunc(func() { countFromTen(t, other, key) })
			intercept := grpc.WithChainStreamInterceptor(func(
				ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, open grpc.Streamer,
				o ...grpc.CallOption,
			) (grpc.ClientStream, error) {
				stream, err := open(ctx, d, c, method, o...)
				return readInterceptor{stream, overtake}, err
			})
			overtaken := clustertest.ClerkWith(t, c, clerk.Options{DialOptions: []grpc.DialOption{intercept}})
			omitted.Apply(overtaken)
			countFromTen(t, overtaken, key)
		}
		countTwice("with", "")
		requireValue(t, other, "with", "12")
		if omit.Enabled {
			countTwice("without", omit.Of("workset.RuleFoldCreatesIfAbsent"))
			requireValue(t, other, "without", "11")
		}
	})
}

// An add and an append can be neither merged nor folded, so the clerk reads the key and writes their result.
func TestResolvedKeyStillExpires(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		connected := clustertest.Clerk(t, c)
		getAfterExpiry := func(suffix string) error {
			require.NoError(t, connected.PutFor(within(t), "n", []byte("1"), time.Second))
			require.NoError(t, connected.Update(within(t), func(tx *clerk.Txn) error {
				return errors.Join(tx.Add("n", 1), tx.Append("n", []byte(suffix)))
			}))
			requireValue(t, connected, "n", "2"+suffix)
			time.Sleep(2 * time.Second)
			_, err := connected.Get(within(t), "n")
			return err
		}
		require.ErrorIs(t, getAfterExpiry("0"), clerk.ErrNotFound)
		require.ErrorIs(t, getAfterExpiry("x"), clerk.ErrNotFound)
		if omit.Enabled {
			omit.Of("workset.RuleResolvedWriteKeepsExpiry").Apply(connected)
			require.NoError(t, getAfterExpiry("0"))
		}
	})
}
