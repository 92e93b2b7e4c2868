package order

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// change is a write of a key; a value of 0 deletes it.
type change struct {
	oid   string
	at    txn.Timestamp
	value int
}

// world is a small store with its history, a watch that runs at its own speed, and the output of a backup.
type world struct {
	random   *rand.Rand
	copy     *Copy
	changes  []change
	now      txn.Timestamp
	snapshot txn.Timestamp // 0 if it has ended
	watched  int           // the number of changes that the watch has delivered or skipped
	written  map[string]int
}

// write commits a transaction with up to two keys.
func (w *world) write() {
	w.now++
	for _, key := range w.random.Perm(8)[:w.random.IntN(3)] {
		w.changes = append(w.changes, change{oid: string(rune('a' + key)), at: w.now, value: w.random.IntN(4) * int(w.now)})
	}
}

// state returns all keys and values as of a timestamp.
func (w *world) state(at txn.Timestamp) map[string]change {
	state := map[string]change{}
	for _, c := range w.changes {
		if c.at > at {
			break
		}
		state[c.oid] = c
		if c.value == 0 {
			delete(state, c.oid)
		}
	}
	return state
}

// watch delivers the next change, or a mark if there is none.
func (w *world) watch() {
	if w.watched == len(w.changes) {
		w.copy.Take("", 0, w.now)
		return
	}
	c := w.changes[w.watched]
	w.watched++
	w.copy.Take(c.oid, c.at, 0)
}

func (w *world) startWatch() {
	for w.watched = 0; w.watched < len(w.changes) && w.changes[w.watched].at <= w.copy.WatchAfter(); {
		w.watched++
	}
}

// begin chooses a recent snapshot.
func (w *world) begin() {
	w.snapshot = w.now - min(w.now-1, txn.Timestamp(w.random.IntN(6)))
	if !w.copy.Begin(w.snapshot) {
		w.snapshot = 0
	}
}

// scan reads a range of consecutive keys.
func (w *world) scan() {
	part, state := w.copy.Next(), w.state(w.snapshot)
	if end := string(rune('a' + w.random.IntN(9))); end > part.From && (part.To == "" || end < part.To) && end != "i" {
		part.To = end
	}
	maps.DeleteFunc(w.written, func(oid string, _ int) bool { return part.Contains(oid) && state[oid].value == 0 })
	for oid, c := range state {
		if part.Contains(oid) && c.at > part.Since {
			w.written[oid] = c.value
		}
	}
	w.copy.Scanned(part.To)
}

// reread reads some of the due keys, while the watch continues.
func (w *world) reread() {
	due, state := w.copy.Due(), w.state(w.snapshot)
	due = due[:w.random.IntN(len(due)+1)]
	for _, oid := range due {
		w.written[oid] = state[oid].value
		if w.written[oid] == 0 {
			delete(w.written, oid)
		}
		w.watch()
	}
	w.copy.Reread(due)
}

// step does one thing that a backup or its surroundings may do next.
func (w *world) step() {
	switch choice := w.random.IntN(100); {
	case choice < 20:
		w.write()
	case choice < 55:
		w.watch()
	case choice < 57:
		w.copy.Lost(w.now)
		w.snapshot = 0
		w.startWatch()
	case choice < 70 || w.snapshot == 0:
		w.begin()
	case choice < 85 && !w.copy.IsScanDone():
		w.scan()
	default:
		w.reread()
	}
}

// finish makes the backup, and returns an error if it is not the state at its timestamp.
func (w *world) finish(began txn.Timestamp) error {
	w.snapshot = 0
	w.startWatch()
	for w.copy.Complete() == 0 {
		w.step()
	}
	at, want := w.copy.Complete(), map[string]int{}
	for oid, c := range w.state(at) {
		want[oid] = c.value
	}
	if at < began || !maps.Equal(want, w.written) {
		return fmt.Errorf("at %d there is %v, and the backup that began at %d has %v", at, want, began, w.written)
	}
	bytes := 0
	for oid := range w.copy.pending {
		bytes += pendingKeyBytes + len(oid)
	}
	if bytes != w.copy.PendingBytes() {
		return fmt.Errorf("the pending keys take %d bytes, not %d", bytes, w.copy.PendingBytes())
	}
	return nil
}

// play makes a full and two incremental backups during concurrent writes.
func play(seed uint64, omitted omit.Set) error {
	w := &world{random: rand.New(rand.NewPCG(seed, 0)), written: map[string]int{}}
	for i := range 3 {
		for range 1 + w.random.IntN(8) {
			w.write()
		}
		if i == 0 {
			w.copy = New(w.now)
		} else {
			w.copy = Since(w.copy.Complete(), w.now)
		}
		omitted.Apply(w.copy)
		if err := w.finish(w.now); err != nil {
			return err
		}
	}
	return nil
}

// TestBackupIsTheStateAtOneTimestamp runs backups under many interleavings. Omitting any rule makes one of them fail.
func TestBackupIsTheStateAtOneTimestamp(t *testing.T) {
	const seeds = 5000
	for seed := range uint64(seeds) {
		require.NoError(t, play(seed, ""), "seed %d", seed)
	}
	for _, rule := range rulefile.Names(t, ".") {
		t.Run(fmt.Sprint("without rule ", rule), func(t *testing.T) {
			testutil.SkipUnlessMutants(t)
			for seed := range uint64(seeds) {
				if err := play(seed, omit.Of(rule)); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("the mutant survives")
		})
	}
}

func TestDueKeysAreOrderedByTheirOldestChange(t *testing.T) {
	c := Since(1, 10)
	for i, oid := range []string{"c", "a", "c", "b"} {
		c.Take(oid, txn.Timestamp(2+i), 0)
	}
	c.Take("later", 11, 11)
	require.Equal(t, []string{"c", "a", "b"}, c.Due())
	require.EqualValues(t, 1, c.UpTo())
	c.Reread([]string{"c", "a"})
	require.EqualValues(t, 4, c.UpTo())
}

func TestPace(t *testing.T) {
	for name, test := range map[string]struct {
		lags    []txn.Timestamp
		tooSlow bool
	}{
		"falls":                       {[]txn.Timestamp{90, 89, 88, 87, 86, 85}, false},
		"falls with noise":            {[]txn.Timestamp{90, 91, 89, 89, 90, 88, 89, 90, 87}, false},
		"falls again after an outage": {[]txn.Timestamp{20, 300, 290, 280, 270, 260, 250}, false},
		"grows":                       {[]txn.Timestamp{20, 30, 40, 50}, true},
		"stays":                       {[]txn.Timestamp{20, 20, 20, 20}, true},
		"oscillates":                  {[]txn.Timestamp{20, 25, 20, 25, 20, 25}, true},
	} {
		pace := NewPace(Backlog{Lag: test.lags[0]})
		for _, lag := range test.lags[1:] {
			require.False(t, pace.IsTooSlow(), name)
			pace.Sample(Backlog{Lag: lag})
		}
		require.Equal(t, test.tooSlow, pace.IsTooSlow(), name)
	}
}

func TestPaceAfterABurst(t *testing.T) {
	pace := NewPace(Backlog{Lag: 1, Bytes: 500})
	for i, bytes := range []int{900, 800, 700, 600, 500, 400, 400, 400, 400} {
		require.False(t, pace.IsTooSlow())
		pace.Sample(Backlog{Lag: txn.Timestamp(2 + i), Bytes: bytes})
	}
	require.True(t, pace.IsTooSlow())
}

func TestChase(t *testing.T) {
	for name, test := range map[string]struct {
		oldKeys, newKeys, written int
		tooSlow                   bool
	}{
		"the writer is faster":      {0, 5, 6, true},
		"the scan is faster":        {0, 5, 4, false},
		"the scan reaches old keys": {1, 5, 100, false},
		"the scan has paused":       {0, 0, 100, false},
	} {
		var chase Chase
		for range setbacksMax {
			require.False(t, chase.IsTooSlow(), name)
			for key := range test.oldKeys + test.newKeys {
				chase.Scanned(key >= test.oldKeys)
			}
			for range test.written {
				chase.Written()
			}
			chase.Sample()
		}
		require.Equal(t, test.tooSlow, chase.IsTooSlow(), name)
	}
}
