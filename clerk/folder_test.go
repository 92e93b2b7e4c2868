package clerk_test

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// sortedKeys is a Reader that can only scan. It counts its scans, and the keys that they return.
type sortedKeys struct {
	clerk.Reader
	keys           []string
	scans, scanned int
}

func (s *sortedKeys) Scan(_ context.Context, within clerk.Range, o clerk.ScanOptions) iter.Seq2[clerk.Object, error] {
	return func(yield func(clerk.Object, error) bool) {
		s.scans++
		if err := within.Check(); err != nil {
			yield(clerk.Object{}, err)
			return
		}
		for _, key := range selectNames(s.keys, within, o) {
			s.scanned++
			if !yield(clerk.Object{OID: key}, nil) {
				return
			}
		}
	}
}

func selectNames(sorted []string, within clerk.Range, options clerk.ScanOptions) []string {
	names := slices.DeleteFunc(append([]string{}, sorted...), func(name string) bool { return !within.Contains(name) })
	if options.Reverse {
		slices.Reverse(names)
	}
	if options.Limit > 0 {
		names = names[:min(len(names), options.Limit)]
	}
	return names
}

func namesOf(t *testing.T, scan iter.Seq2[clerk.Object, error]) []string {
	t.Helper()
	names := []string{}
	for object, err := range scan {
		require.NoError(t, err)
		names = append(names, object.OID)
	}
	return names
}

func TestFolderScanMatchesAModel(t *testing.T) {
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		word := func(shortest, longest int) (text string) {
			for range shortest + r.IntN(longest-shortest+1) {
				text += []string{"a", "/", "0", "\xff"}[r.IntN(4)]
			}
			return text
		}
		folder := clerk.Folder{Prefix: word(0, 1), Delimiter: word(0, 2)}
		var keys, names []string
		for range r.IntN(80) {
			key := word(1, 5)
			keys = append(keys, key)
			rest, isInside := strings.CutPrefix(key, folder.Prefix)
			if isInside && folder.Delimiter != "" {
				key = folder.Prefix + strings.SplitAfter(rest, folder.Delimiter)[0]
			}
			if isInside {
				names = append(names, key)
			}
		}
		slices.Sort(keys)
		slices.Sort(names)
		within := clerk.Range{From: word(0, 4), To: word(0, 4)}
		if within.To <= within.From {
			within.To = ""
		}
		options := clerk.ScanOptions{Limit: r.IntN(2) * r.IntN(20), Reverse: r.IntN(2) == 0}
		got := namesOf(t, folder.Scan(t.Context(), &sortedKeys{keys: slices.Compact(keys)}, within, options))
		require.Equal(t, selectNames(slices.Compact(names), within, options), got, "seed %d", seed)
	}
}

func TestCostOfAFolderScanFollowsItsResults(t *testing.T) {
	for _, c := range []struct {
		name                     string
		subfolders, depth, scans int
	}{
		{"large subfolders", 10, 1000, 11},
		{"tiny subfolders", 1000, 1, 6},
	} {
		t.Run(c.name, func(t *testing.T) {
			store := &sortedKeys{}
			for i := range c.subfolders * c.depth {
				store.keys = append(store.keys, fmt.Sprintf("%04d/%04d", i/c.depth, i%c.depth))
			}
			scan := clerk.Folder{Delimiter: "/"}.Scan(t.Context(), store, clerk.Range{}, clerk.ScanOptions{})
			require.Len(t, namesOf(t, scan), c.subfolders)
			require.LessOrEqual(t, store.scans, c.scans)
			require.LessOrEqual(t, store.scanned, 4*c.subfolders)
		})
	}
}

func TestFolderScanInATransaction(t *testing.T) {
	onTwoShardsOfEachBackend(t, func(t *testing.T, c *cluster.Cluster) {
		ctx, k, folder := t.Context(), clustertest.Clerk(t, c), clerk.Folder{Prefix: "d/", Delimiter: "/"}
		for i := range 20 {
			require.NoError(t, k.Put(ctx, fmt.Sprintf("d/sub/%02d", i), nil))
		}
		for inserted, wantsAbort := range map[string]bool{"d/sub/99": false, "d/z": true} {
			tx := k.Begin()
			require.NoError(t, tx.Put("d/own", nil))
			names := namesOf(t, folder.Scan(ctx, tx, clerk.Range{}, clerk.ScanOptions{}))
			require.Equal(t, []string{"d/own", "d/sub/"}, names)
			require.NoError(t, k.Put(ctx, inserted, nil))
			_, err := tx.Commit(ctx)
			require.Equal(t, wantsAbort, err != nil, "%s: %v", inserted, err)
			require.NoError(t, k.Delete(ctx, inserted))
		}
		for _, err := range folder.Scan(ctx, k.Begin(), clerk.Range{From: "z", To: "a"}, clerk.ScanOptions{}) {
			require.ErrorIs(t, err, clerk.ErrScan)
		}
	})
}
