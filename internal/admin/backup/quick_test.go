package backup

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/backup/order"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/verify/model"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// quick allows for two advances of the resolved timestamp.
const quick = 130 * time.Millisecond

// readerOfAnyReplica returns a clerk that must not send a read to the primaries only, and the count of its reads.
func readerOfAnyReplica(t *testing.T, source *cluster.Cluster) (*clerk.Clerk, *atomic.Int64) {
	reads := new(atomic.Int64)
	check := model.BeforeRequests(func(request *pb.Request) {
		if request.GetScan() != nil || request.GetSnapshot() != nil {
			reads.Add(1)
			assert.True(t, request.GetScan().GetAnywhere() || request.GetSnapshot().GetAnywhere())
		}
	})
	return clustertest.ClerkWith(t, source, clerk.Options{DialOptions: []grpc.DialOption{check}}), reads
}

func TestSmallBackupsAreQuick(t *testing.T) {
	forEachBackend(t, cluster.Options{Shards: 2, Replicas: 3, Coordinators: 1}, func(t *testing.T, source *cluster.Cluster) {
		writer, store, want := clustertest.Clerk(t, source), newMemoryStore(), map[string]string{}
		c, reads := readerOfAnyReplica(t, source)
		for i, step := range []struct {
			key  string // is written before the backup, unless it is empty
			idle time.Duration
		}{{"a", 0}, {"b", 0}, {"", 0}, {"c", 7300 * time.Millisecond}, {"", 300 * time.Millisecond}} {
			if step.key != "" {
				require.NoError(t, writer.Put(t.Context(), step.key, []byte("1")))
				want[step.key] = "1"
			}
			time.Sleep(step.idle)
			began := time.Now()
			done, err := Run(t.Context(), c, store, Options{Incremental: i > 0})
			require.NoError(t, err)
			require.Less(t, time.Since(began), quick, i)
			require.Equal(t, i > 0, done.Incremental)
			require.Equal(t, want, stored(t, store))
		}
		require.Positive(t, reads.Load())
	})
}

// The range of one key has a single shard, so its export has no anchor.
func TestSmallExportsAreQuick(t *testing.T) {
	forEachBackend(t, cluster.Options{Shards: 2, Replicas: 3, Coordinators: 1}, func(t *testing.T, source *cluster.Cluster) {
		writer := clustertest.Clerk(t, source)
		c, reads := readerOfAnyReplica(t, source)
		for i, keys := range []clerk.Range{clerk.Key("a"), {}} {
			require.NoError(t, writer.Put(t.Context(), "a", []byte{byte(i)}))
			var got []clerk.Object
			began := time.Now()
			at, err := Export(t.Context(), c, keys, NewDirectory(tempdir.New(t)), Options{}, func(o clerk.Object) error {
				got = append(got, o)
				return nil
			})
			require.NoError(t, err)
			require.Less(t, time.Since(began), quick)
			require.Equal(t, []clerk.Object{{OID: "a", Value: []byte{byte(i)}}}, got)
			isResolved := func(r cluster.Replica) bool { return r.Counters["threshold"] >= uint64(at) }
			require.True(t, slices.ContainsFunc(source.Survey(t.Context()), isResolved), "no commit can be below the read")
		}
		require.Positive(t, reads.Load())
	})
}

func TestTrackerTakesOnlyWhatItsAnchorCovers(t *testing.T) {
	const base, anchored = 10, 20
	for name, test := range map[string]struct {
		event, rest clerk.Event
		seen        txn.Timestamp
		due         []string
	}{
		"covered change": {clerk.Event{OID: "a", Timestamp: 15, Mark: 15}, clerk.Event{Mark: 15}, 15, []string{"a"}},
		"later mark":     {clerk.Event{Mark: 25}, clerk.Event{Mark: 25}, anchored, nil},
		"later change": {
			clerk.Event{OID: "a", Timestamp: 25, Mark: 15}, clerk.Event{OID: "a", Timestamp: 25, Mark: 15}, anchored, nil,
		},
	} {
		tracker := newTracker(order.Since(base, 30), anchor{at: anchored, terms: []string{"term"}}, pendingBytesMax)
		require.Equal(t, test.rest, tracker.takeAnchored(test.event), name)
		require.Equal(t, test.seen, tracker.copy.WatchAfter(), name)
		require.ElementsMatch(t, test.due, tracker.copy.Due(), name)
	}
}
