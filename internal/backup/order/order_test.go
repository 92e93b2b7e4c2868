package order

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/txn"
)

// change is a write of a key; a value of 0 deletes it.
type change struct {
	oid   string
	at    txn.Timestamp
	value int
}

// world is a small store with its history, a lagging watch, and the output of a backup.
type world struct {
	random  *rand.Rand
	copy    *Copy
	changes []change
	now     txn.Timestamp
	watched int // the number of changes that the watch has delivered or skipped
	within  txn.Range
	written map[string]int
}

func (w *world) write() {
	for range w.random.IntN(4) {
		w.now++
		w.changes = append(w.changes, change{oid: string(rune('a' + w.random.IntN(8))), at: w.now, value: w.random.IntN(4) * int(w.now)})
	}
}

// state returns all keys and values as of a timestamp.
func (w *world) state(at txn.Timestamp) map[string]change {
	state := map[string]change{}
	for _, c := range w.changes {
		if c.at > at {
			break
		}
		if state[c.oid] = c; c.value == 0 {
			delete(state, c.oid)
		}
	}
	return state
}

// watch delivers some more changes, and then possibly a resolved timestamp.
func (w *world) watch(all bool) {
	for ; w.watched < len(w.changes) && !w.copy.Seen() && (all || w.random.IntN(4) > 0); w.watched++ {
		if c := w.changes[w.watched]; w.within.Contains(c.oid) {
			w.copy.Take(c.oid, c.at, c.at)
		}
	}
	if w.random.IntN(4) == 0 {
		w.watchAgain()
		return
	}
	if w.watched == len(w.changes) && (all || w.random.IntN(2) == 0) {
		w.copy.Take("", 0, w.now)
	}
}

// watchAgain restarts the watch.
func (w *world) watchAgain() {
	var after txn.Timestamp
	after, w.within = w.copy.Watch()
	for w.watched = 0; w.watched < len(w.changes) && w.changes[w.watched].at <= after; {
		w.watched++
	}
}

// begin chooses a recent snapshot.
func (w *world) begin() txn.Timestamp {
	for {
		w.write()
		if at := w.now - min(w.now, txn.Timestamp(w.random.IntN(6))); w.copy.Begin(at) {
			w.watchAgain()
			return at
		}
	}
}

// page reads a range of consecutive keys.
func (w *world) page(at txn.Timestamp) {
	within, since := w.copy.Next()
	state := w.state(at)
	to := within.To
	if end := string(rune('a' + w.random.IntN(9))); end > within.From && (to == "" || end < to) && end != "i" {
		to = end
	}
	part := txn.Range{From: within.From, To: to}
	maps.DeleteFunc(w.written, func(oid string, _ int) bool { _, there := state[oid]; return part.Contains(oid) && !there })
	for oid, c := range state {
		if part.Contains(oid) && c.at > since {
			w.written[oid] = c.value
		}
	}
	w.copy.Read(to)
}

func (w *world) readAgain(at txn.Timestamp) {
	state := w.state(at)
	for _, oid := range w.copy.Again() {
		if w.written[oid] = state[oid].value; w.written[oid] == 0 {
			delete(w.written, oid)
		}
	}
	w.copy.ReadAgain()
}

func (w *world) lose() {
	if w.random.IntN(12) == 0 {
		w.copy.Lost(w.now)
	}
}

// read reads all keys, and returns the last snapshot. A snapshot lasts for a few pages, or for all of them. In the
// latter case there may be no watch.
func (w *world) read() (at txn.Timestamp) {
	for at = w.begin(); !w.copy.ReadAll(); at = w.begin() {
		keep, watches := 1+w.random.IntN(3), w.random.IntN(3) > 0
		if w.random.IntN(3) == 0 {
			keep = len(w.changes) + 100
		}
		for ; keep > 0 && !w.copy.ReadAll(); keep-- {
			w.page(at)
			w.write()
			if watches {
				w.watch(false)
			}
		}
		if w.random.IntN(4) == 0 {
			w.readAgain(at)
		}
		if w.lose(); w.copy.ReadAll() && w.random.IntN(2) == 0 {
			break
		}
	}
	return at
}

// finish makes the backup, and returns an error if it is not the state at its timestamp.
func (w *world) finish() error {
	at := w.read()
	for !w.copy.Seen() {
		w.write()
		w.watch(true)
		if w.random.IntN(4) == 0 {
			w.readAgain(at)
		}
	}
	w.readAgain(at)
	want := map[string]int{}
	for oid, c := range w.state(at) {
		want[oid] = c.value
	}
	if !maps.Equal(want, w.written) {
		return fmt.Errorf("at %d there is %v, and the backup has %v", at, want, w.written)
	}
	return nil
}

// play makes a full and two incremental backups during concurrent writes.
func play(seed uint64, omitted omit.Set) error {
	w := &world{random: rand.New(rand.NewPCG(seed, 0)), written: map[string]int{}}
	for range 4 {
		w.write()
	}
	w.copy = New(w.now)
	omitted.Apply(w.copy)
	err := w.finish()
	for range 2 {
		if err != nil {
			break
		}
		earlier := w.copy.at
		w.write()
		w.copy = Since(earlier, w.now)
		omitted.Apply(w.copy)
		if w.random.IntN(2) == 0 { // the history does not reach back so far
			w.copy.Lost(w.now)
		}
		err = w.finish()
	}
	return err
}

// TestBackupIsTheStateAtOneTimestamp runs backups under many interleavings. Omitting any rule makes one of them fail.
func TestBackupIsTheStateAtOneTimestamp(t *testing.T) {
	const seeds = 5000
	for seed := range uint64(seeds) {
		require.NoError(t, play(seed, 0), "seed %d", seed)
	}
	for rule := range ruleCount {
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
