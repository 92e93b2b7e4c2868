package servers_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/model"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The quick suite has each placement, and each kind of clerk that the model selects by the seed.
func TestOnlyCallerHasNoConflicts(t *testing.T) {
	placements := []string{"hash", "hashtag", "range"}
	search.Run(t, search.Sample(1, testutil.Size[uint64](4, 8)), func(t *testing.T, seed uint64) {
		placement := placements[seed%3]
		replicas := []uint32{3, 1}[seed%2]
		t.Run(fmt.Sprintf("%s,replicas=%d", placement, replicas), func(t *testing.T) {
			forEachBackend(t, seed, 3, func(t *testing.T, w *world) {
				w.setReplicas(replicas)
				w.placeForOnlyCaller(placement)
				runOnlyCaller(t, w, seed)
			})
		})
	})
}

func (w *world) placeForOnlyCaller(placement string) {
	switch placement {
	case "hashtag":
		w.layout.Technique = pb.Technique_TECHNIQUE_TAGS
		w.layout.Placement = &pb.Placement{Tags: true}
	case "range":
		w.layout.Technique = pb.Technique_TECHNIQUE_NAMES
		w.layout.Placement = &pb.Placement{Splits: [][]byte{[]byte("c"), []byte("i")}}
		for slot := range w.layout.Slots {
			w.layout.Slots[slot] = uint32(min(slot+1, w.shards))
		}
	}
}

func runOnlyCaller(t *testing.T, w *world, seed uint64) {
	w.slow = map[uint32]time.Duration{}
	w.slow[uint32(w.below(w.shards+1))] = w.between(0, 100*time.Millisecond)
	w.leases = w.below(2) == 0
	cacheBytes := w.below(2) << 20
	distance := time.Duration(w.below(2)) * w.between(time.Millisecond, 30*time.Millisecond)
	t.Logf("slow groups %v, leases %t, cache %d, distance %v", w.slow, w.leases, cacheBytes, distance)
	w.start()
	defer w.close()
	time.Sleep(time.Second)
	var c *clerk.Clerk
	dial := func(_ int, configure func(*clerk.Options)) *clerk.Clerk {
		c = w.clerk(t, "only", configure, func(o *clerk.Options) {
			o.CacheBytes = cacheBytes
			if distance > 0 {
				w.withLink(distance)(o)
			}
		})
		return c
	}
	counts, err := model.RunAlone(limit(t, time.Hour), model.Options{Seed: seed, Dial: dial}, testutil.Size(50, 400))
	defer c.Close()
	require.NoError(t, err)
	t.Log(counts)
	require.Positive(t, counts["outcome: <nil>"])
	maps.DeleteFunc(counts, func(event string, _ int) bool { return !strings.HasPrefix(event, "outcome: ") })
	require.Greater(t, len(counts), 2, "kinds of outcomes")
}
