package clerk_test

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestRulesOfDrainedRanges(t *testing.T) {
	for name, test := range map[string]struct {
		rule  omit.Rule
		holds func(*readerStage) bool
	}{
		"linear":     {"workset.RuleDrainedKeysAreSkipped", drainingIsLinear},
		"own key":    {"workset.RuleDrainEndsAtOwnKey", drainingMatchesAMap},
		"stored key": {"workset.RuleDrainEndsAtStoredKey", drainingMatchesAMap},
		"refill":     {"workset.RuleWriteEndsDrain", drainingMatchesAMap},
	} {
		t.Run(name, func(t *testing.T) {
			onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
				s := newReaderStage(t, c)
				omit.Of(test.rule).Apply(s.other)
				require.Equal(t, !omit.Enabled, test.holds(s))
			})
		})
	}
}

func (s *readerStage) list(tx *clerk.Txn, within clerk.Range, options clerk.ScanOptions) (keys []string) {
	for object, err := range tx.Scan(s.Context(), within, options) {
		require.NoError(s, err)
		keys = append(keys, object.OID)
	}
	return keys
}

// Each scan records the keys that it has fetched. An insert into the drained part must still be a conflict.
func drainingIsLinear(s *readerStage) (holds bool) {
	s.bump(numberedKeys(60)...)
	tx := s.other.Begin()
	for i := range 60 {
		first := s.list(tx, clerk.Range{}, clerk.ScanOptions{Limit: 1 + i%3, Reverse: i%2 == 0, KeysOnly: true})
		require.NoError(s, tx.Delete(first[0]))
	}
	holds = clerk.RecordedKeys(tx) < 4*60
	s.overtake(numberedKeys(1)[0] + "+")
	_, err := tx.Commit(s.Context())
	require.ErrorIs(s, err, clerk.ErrAborted)
	return holds
}

func drainingMatchesAMap(s *readerStage) bool {
	stored := strings.Fields("b d e h i j m n q r t w")
	s.bump(stored...)
	for seed := range uint64(testutil.Size(40, 400)) {
		random := rand.New(rand.NewPCG(seed, 1))
		tx := s.other.Begin()
		exists := map[string]bool{}
		for _, key := range stored {
			exists[key] = true
		}
		for range 30 {
			within := clerk.Range{From: []string{"", "c"}[random.IntN(2)], To: []string{"", "g", "u"}[random.IntN(3)]}
			options := clerk.ScanOptions{Limit: random.IntN(4), Reverse: seed%2 == 0}
			want := slices.Sorted(maps.Keys(exists))
			want = slices.DeleteFunc(want, func(key string) bool { return !within.Contains(key) })
			if options.Reverse {
				slices.Reverse(want)
			}
			if options.Limit > 0 {
				want = want[:min(len(want), options.Limit)]
			}
			if !slices.Equal(want, s.list(tx, within, options)) {
				return false
			}
			if key := string(rune('a' + random.IntN(26))); len(want) == 0 || random.IntN(4) == 0 {
				exists[key] = true
				require.NoError(s, tx.Put(key, nil))
			} else {
				key = want[random.IntN(min(len(want), 2))]
				delete(exists, key)
				require.NoError(s, tx.Delete(key))
			}
		}
		tx.Abort()
	}
	return true
}
