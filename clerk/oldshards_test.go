package clerk

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// oldNode is a store on a node of 1.4.0 or earlier.
type oldNode struct {
	*store
	probes, others int
}

// startOldNode starts a node that responds to each probe with the result of probe.
func startOldNode(t *testing.T, probe func(*pb.Request) *pb.Response) (*oldNode, *Clerk) {
	n := &oldNode{store: &store{fake: &fake{hasNoFormat: true}, objects: map[string]stored{}}}
	n.put("a", "1")
	n.shard = func(request *pb.Request) *pb.Response {
		if scan := request.GetScan(); scan != nil && scan.GetShare() == 0 {
			n.probes++
			return probe(request)
		}
		if request.GetReserve() == nil { // a release has no keys
			n.others++
		}
		return n.serve(request)
	}
	return n, dialFake(t, n.fake)
}

func withFormat(format uint32) func(*pb.Request) *pb.Response {
	return func(*pb.Request) *pb.Response {
		return &pb.Response{Body: &pb.Response_Scan{Scan: &pb.ScanResponse{Format: format}}}
	}
}

func getA(ctx context.Context, c *Clerk) error {
	_, err := c.Get(ctx, "a")
	return err
}

func scanAll(ctx context.Context, c *Clerk) error {
	return c.View(ctx, func(s *Snapshot) error {
		for _, err := range s.Scan(ctx, Range{}, ScanOptions{}) {
			return err
		}
		return errors.New("no keys")
	})
}

// callsOfEachKind differ in their first request to a shard.
func callsOfEachKind() map[string]func(context.Context, *Clerk) error {
	return map[string]func(context.Context, *Clerk) error{
		"get":         getA,
		"scan":        scanAll,
		"blind write": func(ctx context.Context, c *Clerk) error { return c.Put(ctx, "a", nil) },
		"condition":   func(ctx context.Context, c *Clerk) error { return c.CompareAndSet(ctx, "b", nil, []byte("1")) },
		"read and write": func(ctx context.Context, c *Clerk) error {
			return c.Update(ctx, func(tx *Txn) error {
				_, err := tx.Get(ctx, "a")
				return errors.Join(err, tx.Put("a", nil))
			})
		},
	}
}

func TestShardInAnOldFormatIsRefused(t *testing.T) {
	calls := callsOfEachKind()
	calls["watch"] = func(ctx context.Context, c *Clerk) error {
		for _, err := range c.Watch(ctx, 1, WatchOptions{}, Range{}) {
			return err
		}
		return nil
	}
	for node, probe := range map[string]func(*pb.Request) *pb.Response{
		"1.4.0 in format 9": withFormat(wire.FormatServed - 1),
		"1.4.0 in format 3": refuse(pb.Code_CODE_VERSION),
		"1.2.0":             withFormat(0),
		"0.1.0":             refuse(pb.Code_CODE_INVALID_ARGUMENT),
	} {
		for name, call := range calls {
			t.Run(node+", "+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n, c := startOldNode(t, probe)
					err := call(t.Context(), c)
					require.ErrorIs(t, err, ErrUpgrade)
					require.ErrorContains(t, err, "`viewline upgrade`")
					require.NotErrorIs(t, err, ErrOutcomeUnknown)
					time.Sleep(time.Minute)
					require.Zero(t, n.others)
				})
			})
		}
	}
}

func TestShardIsProbedOnlyUntilItHasTheFormat(t *testing.T) {
	for name, call := range callsOfEachKind() {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				format := uint32(wire.FormatServed - 1)
				n, c := startOldNode(t, func(request *pb.Request) *pb.Response { return withFormat(format)(request) })
				require.ErrorIs(t, call(t.Context(), c), ErrUpgrade)
				format = wire.FormatServed
				require.NoError(t, call(t.Context(), c))
				require.NoError(t, getA(t.Context(), c))
				require.Equal(t, 2, n.probes)
			})
		})
	}
}

func TestUserWhoMayOnlyWriteCommitsAtAnOldNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := startOldNode(t, refuse(pb.Code_CODE_DENIED))
		require.NoError(t, c.Put(t.Context(), "a", []byte("2")))
		require.ErrorIs(t, getA(t.Context(), c), ErrDenied)
		require.Equal(t, 1, n.others, "a read still needs a probe")
	})
}

func TestOldNodeGetsNoConditionWithAPrefetchedTimestamp(t *testing.T) {
	for _, writes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n, c := startOldNode(t, withFormat(wire.FormatServed))
			c.options.Concurrency = Speculative // otherwise a snapshot would use up the timestamp
			serve := n.shard
			n.shard = func(request *pb.Request) *pb.Response {
				assert.False(t, request.GetCommitOnePhase().GetPrefetched())
				return serve(request)
			}
			require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
				_, err := tx.Get(t.Context(), "a")
				synctest.Wait()
				if writes {
					err = errors.Join(err, tx.Put("a", nil))
				}
				return errors.Join(err, tx.Expect("b", nil))
			}))
			require.Equal(t, 2, n.probes)
			require.Len(t, n.commits, 1)
		})
	}
}

// 1.3.0 has the format, but its pages are lists, which would pass for empty pages.
func TestListedPageIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := &pb.ScanResponse{Format: wire.FormatServed}
		page.ProtoReflect().SetUnknown(protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), "a"))
		c := dialFake(t, &fake{hasNoFormat: true, shard: func(*pb.Request) *pb.Response {
			return &pb.Response{Body: &pb.Response_Scan{Scan: page}}
		}})
		require.ErrorIs(t, scanAll(t.Context(), c), ErrUpgrade)
	})
}
