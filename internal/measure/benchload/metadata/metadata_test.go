package metadata

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// mapStore is a store without isolation.
type mapStore map[string][]byte

func loaded(t *testing.T, tree Tree) mapStore {
	s := mapStore{}
	require.NoError(t, tree.Load(func(key string, value []byte) error {
		s[key] = value
		return nil
	}))
	return s
}

func (s mapStore) Get(_ context.Context, keys ...string) (values [][]byte, _ error) {
	for _, key := range keys {
		values = append(values, s[key])
	}
	return values, nil
}

func (s mapStore) Scan(_ context.Context, prefix string, limit int, visit func(string, []byte)) error {
	for i, key := range s.keysWith(prefix) {
		if limit == 0 || i < limit {
			visit(key, s[key])
		}
	}
	return nil
}

func (s mapStore) keysWith(prefix string) (keys []string) {
	for key := range s {
		if strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (s mapStore) apply(writes []Write) {
	for _, write := range writes {
		s[write.Key] = write.Value
		if write.Value == nil {
			delete(s, write.Key)
		}
	}
}

func (s mapStore) writesOf(t *testing.T, o Operation) []Write {
	t.Helper()
	change, err := o.Run(t.Context(), s)
	require.NoError(t, err)
	return change.Writes
}

func TestMixMostlyReadsAndKeepsTheSize(t *testing.T) {
	const operations = 20_000
	tree := Tree{Prefix: "a/b c", Directories: 20}
	s := loaded(t, tree)
	random := rand.New(rand.NewPCG(1, 1))
	outcomes := map[string][]error{}
	var writers, inodes int64
	for i := range int64(operations) {
		o := tree.Next(All, random, func() uint64 { return random.Uint64N(20) }, time.UnixMilli(5*i))
		change, err := o.Run(t.Context(), s)
		require.Equal(t, err != nil, IsRefusal(err))
		require.Equal(t, o.Name == "Lookup", o.View)
		if !slices.Contains(outcomes[o.Name], err) {
			outcomes[o.Name] = append(outcomes[o.Name], err)
		}
		s.apply(change.Writes)
		writers += int64(min(len(change.Writes), 1))
		inodes += change.Inodes
	}
	gained, err := tree.Check(maps.All(s))
	require.NoError(t, err)
	require.Equal(t, inodes, gained)
	require.InDelta(t, 0, gained, 0.15*20*loadedInodes)
	require.InDelta(t, 0.12, float64(writers)/operations, 0.01)
	for name, want := range map[string][]error{
		"List":   {nil},
		"Lookup": {nil, errNotFound},
		"Create": {nil, errNotFound, errExists},
		"Unlink": {nil, errNotFound},
		"Rename": {nil, errNotFound, errExists},
		"Mkdir":  {nil, errExists},
		"Rmdir":  {nil, errNotFound, errNotEmpty},
	} {
		require.ElementsMatch(t, want, outcomes[name], name)
	}
}

func TestListMixesListTenKeys(t *testing.T) {
	tree := Tree{Prefix: "p", Directories: 1}
	require.Len(t, loaded(t, tree).keysWith(entryKey(tree.inodeKey(0, 0), "")), 10)
	random := rand.New(rand.NewPCG(1, 1))
	for _, mix := range slices.Repeat([]Mix{List, ListView}, 20) {
		o := tree.Next(mix, random, random.Uint64, time.Time{})
		require.Equal(t, "List", o.Name)
		require.Equal(t, mix == ListView, o.View)
	}
}

func TestParentIsWrittenOnlyWhenStale(t *testing.T) {
	tree := Tree{Prefix: "p", Directories: 1}
	s := loaded(t, tree)
	top := tree.inodeKey(0, 0)
	used := path{top: top, name: "file0"}
	unused := path{top: top, name: "new"}
	for now, want := range map[int64]int{int64(staleAfter) - 1: 0, int64(staleAfter): 1} {
		for _, o := range []Operation{
			create("Create", unused, tree.inodeKey(0, 100), inode{changed: now}),
			remove("Unlink", used, now),
			rename(used, unused, now),
		} {
			ofParent := slices.DeleteFunc(s.writesOf(t, o), func(w Write) bool { return w.Key != top })
			require.Len(t, ofParent, want, o.Name)
		}
	}
}

// Each case commits transactions that have read the same state, or a part of one.
func TestCheckDetectsAnomalies(t *testing.T) {
	tree := Tree{Prefix: "p", Directories: 1}
	s := loaded(t, tree)
	top := tree.inodeKey(0, 0)
	named := func(name string) path { return path{top: top, name: name} }
	created := func(p path, id uint64, now time.Duration) []Write {
		return s.writesOf(t, create("Create", p, tree.inodeKey(0, id), inode{changed: int64(now)}))
	}
	removed := func(name string) []Write { return s.writesOf(t, remove("Remove", named(name), 0)) }
	renamed := func(to string) []Write { return s.writesOf(t, rename(named("file0"), named(to), 0)) }
	for message, commits := range map[string][][]Write{
		"has no entry":       {created(named("a"), 100, 0), created(named("a"), 101, 0)},
		"is in no directory": {created(path{top, "dir0", "a"}, 100, 0), removed("dir0")},
		"the missing inode":  {renamed("a"), removed("file0")},
		"the inode of":       {renamed("a"), renamed("b")},
		"without refreshing": {created(named("a"), 100, staleAfter)[:2]},
		"is damaged":         {{{Key: top, Value: []byte("x")}}},
	} {
		damaged := maps.Clone(s)
		damaged.apply(slices.Concat(commits...))
		_, err := tree.Check(maps.All(damaged))
		require.ErrorContains(t, err, message)
	}
	_, err := tree.Check(maps.All(mapStore{}))
	require.ErrorContains(t, err, "top directory")
}

func TestMissingInodeIsNoRefusal(t *testing.T) {
	tree := Tree{Prefix: "p", Directories: 1}
	s := loaded(t, tree)
	delete(s, tree.inodeKey(0, 1))
	_, err := lookup(path{top: tree.inodeKey(0, 0), name: "file0"}).Run(t.Context(), s)
	require.ErrorContains(t, err, "is missing")
	require.False(t, IsRefusal(err))
}

func TestAuditDetectsALostCommit(t *testing.T) {
	tree := Tree{Prefix: "p", Directories: 2}
	s := mapStore{}
	transact := func(ctx context.Context, o Operation) (int64, error) {
		change, err := o.Run(ctx, s)
		s.apply(change.Writes)
		return change.Inodes, err
	}
	require.ErrorContains(t, tree.Audit(t.Context(), transact, 0), "top directory")
	require.NoError(t, tree.Fill(t.Context(), transact, 7))
	require.NoError(t, tree.Audit(t.Context(), transact, 0))
	require.ErrorContains(t, tree.Audit(t.Context(), transact, 1), "the commits add up to 1")
}
