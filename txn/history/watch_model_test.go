package history

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// modelWatcher follows one key. It records each change and each later mark as a view, which the history must explain.
type modelWatcher struct {
	key         string
	steps       int
	noBarrier   bool
	start, mark txn.Timestamp
	present     txn.Timestamp // of the last round
	value       string        // empty until the first change
	writes      []txn.Timestamp
}

func (w *modelWatcher) step(m *model) bool {
	s := m.shards[shardOf(w.key)]
	switch {
	case w.start == 0:
		if m.chance(25) {
			w.start = m.now()
			w.mark = w.start
		}
	case !s.primary.Serving():
	case m.chance(70): // even at a replaced primary
		w.readPage(m, s)
	case s.nextTerm == 0 || w.noBarrier:
		w.present = m.now()
	}
	w.steps--
	return w.steps == 0
}

func (w *modelWatcher) readPage(m *model, s *modelShard) {
	if w.mark < s.OldestReadable() {
		return
	}
	see := func(at txn.Timestamp) {
		m.views = append(m.views, &modelView{oids: []string{w.key}, at: at, values: map[string]string{w.key: w.value}})
	}
	page := s.watchKey(w.key, w.mark, max(w.present.Before(m.random.Uint64N(3)), s.Closed()))
	for _, change := range page.Found {
		w.value = text(change.Value)
		if !change.Expired {
			w.writes = append(w.writes, change.Version)
			see(change.Version)
		}
	}
	w.mark = page.Mark
	if w.value != "" {
		see(w.mark)
	}
}

func (w *modelWatcher) check(m *model) string {
	var want []txn.Timestamp
	for _, t := range m.done {
		isOmitted := slices.Contains(t.idle, w.key) && !slices.Contains(w.writes, t.attempt.TS)
		if ts := t.attempt.TS; ts > w.start && ts <= w.mark && slices.Contains(t.writes, w.key) && !isOmitted {
			want = append(want, ts)
		}
	}
	if !slices.Equal(want, w.writes) {
		return fmt.Sprintf("a watch of %s got the writes %v instead of %v", w.key, w.writes, want)
	}
	return ""
}

func runWatchModel(t *testing.T, seed uint64, noBarrier bool, omitted ...omit.Rule) (wrong string, events int) {
	m := atomicOpsModel(t, seed, omitted...)
	var watchers []*modelWatcher
	for _, key := range m.someObjects() {
		w := &modelWatcher{key: key, steps: 60, noBarrier: noBarrier}
		watchers = append(watchers, w)
		m.actors = append(m.actors, w)
	}
	wrong = m.run()
	for _, w := range watchers {
		wrong = cmp.Or(wrong, w.check(m))
		events += len(w.writes)
	}
	return wrong, events
}

func TestRandomHistoriesWithWatches(t *testing.T) {
	total := 0
	seeds := testutil.Size(300, 6_000)
	for seed := range uint64(seeds) {
		wrong, events := runWatchModel(t, seed, false)
		require.Empty(t, wrong, "seed %d", seed)
		total += events
	}
	require.Greater(t, total, seeds/4)
}

func TestRandomHistoriesWithWatchesCatchMutants(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for name, omitted := range map[string][]omit.Rule{
		"read timestamps": {"history.RuleWatchIsRead"},
		"in flight":       {"history.RuleWatchAwaitsInFlight"},
		"earlier writers": {"history.RuleWatchAwaitsEarlierWriters"},
		"barrier":         nil,
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(30_000) {
				if wrong, _ := runWatchModel(t, seed, omitted == nil, omitted...); wrong != "" {
					t.Logf("seed %d: %s", seed, wrong)
					return
				}
			}
			require.Fail(t, "nothing wrong found")
		})
	}
}

// watchAcrossMoves follows a key that moves back and forth among late writers. It returns the timestamps of the commits
// and of the events.
func watchAcrossMoves(t *testing.T, seed uint64) (commits, events []txn.Timestamp) {
	random := rand.New(rand.NewPCG(seed, 3))
	move := movingAll(newShard(t))
	mark := txn.Timestamp(1)
	const end = 60
	for now := txn.Timestamp(10); now <= end; now++ {
		switch action := random.IntN(10); {
		case action < 3 || now == end:
			page := move.source.watchKey("x", mark, now)
			for _, change := range page.Found {
				events = append(events, change.Version)
			}
			mark = page.Mark
		case action == 3:
			move.finish(now)
			move = move.back()
		case action == 4:
			move.source.inNextTerm(now)
			require.NoError(t, move.copyPage())
		default:
			write := move.source.txn(int(now), now-txn.Timestamp(random.IntN(5))).put("x", "1")
			if move.source.onePhase(write).Status == txn.StatusCommitted {
				commits = append(commits, write.TS)
			}
		}
	}
	slices.Sort(commits)
	return commits, events
}

func TestRandomWatchesAcrossMoves(t *testing.T) {
	for seed := range testutil.Size[uint64](10, 200) {
		commits, events := watchAcrossMoves(t, seed)
		require.NotEmpty(t, commits, "seed %d", seed)
		require.Equal(t, commits, events, "seed %d", seed)
	}
}
