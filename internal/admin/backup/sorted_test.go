package backup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func TestReadSortedMatchesModel(t *testing.T) {
	scratch := t.TempDir()
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		store := newMemoryStore()
		model := map[string]*pb.BackupObject{}
		for i := range 4 {
			parts := []*part{randomPart(random, model), randomPart(random, model)}
			require.NoError(t, addBackup(t.Context(), store, txn.Timestamp(i+1), i > 0, parts...))
		}
		keys := slices.Sorted(maps.Keys(model))
		var selected clerk.Range
		if last := len(keys) - 1; seed%2 == 0 && last > 1 {
			selected = clerk.Range{From: keys[1], To: keys[last]}
			keys = keys[1:last]
		}
		var want, got []string
		for _, key := range keys {
			want = append(want, fmt.Sprintf("%q %q %d", key, model[key].GetValue(), model[key].GetExpires()))
		}
		manifest, err := ReadManifest(t.Context(), store)
		require.NoError(t, err)
		emit := func(object clerk.Object) error {
			got = append(got, fmt.Sprintf("%q %q %d", object.OID, object.Value, object.Expires))
			return nil
		}
		require.NoError(t, ReadSorted(t.Context(), store, manifest.Backups, selected, scratch, func(int, int) {}, emit))
		require.Equal(t, want, got, "seed %d", seed)
	}
}
