package balance

import "github.com/viewline/viewline/internal/parts/placement"

// SampleKeys is the size of a sample. One that is still growing has up to twice as many keys.
const SampleKeys = 1024

// Run stands for the keys after the previous run, up to and including Key.
type Run struct {
	Key   string
	Bytes uint64
}

// Walk is a summary of all keys of a shard.
type Walk struct {
	Bytes     uint64
	SlotBytes [placement.SlotCount]uint64
	Runs      []Run // ascending
}

// Append adds the runs of the next keys.
func (w *Walk) Append(runs ...Run) {
	for _, run := range runs {
		w.Bytes += run.Bytes
	}
	w.Runs = append(w.Runs, runs...)
	if len(w.Runs) > 2*SampleKeys {
		w.Runs = Coarsen(w.Runs, w.Bytes)
	}
}

// Coarsen joins runs in place, so that a shard of some size has at most SampleKeys. A run ends with the key that fills
// it, so keys are drawn by their size.
func Coarsen(runs []Run, shardBytes uint64) []Run {
	joined, bytes := runs[:0], uint64(0)
	for i, run := range runs {
		bytes += run.Bytes
		if bytes > shardBytes/SampleKeys || i == len(runs)-1 {
			joined, bytes = append(joined, Run{run.Key, bytes}), 0
		}
	}
	return joined
}

// Median returns a key with about half of the bytes before it, or "" if there are no keys.
func (w *Walk) Median() string {
	var before uint64
	for _, run := range w.Runs {
		before += run.Bytes
		if before > w.Bytes/2 {
			return run.Key
		}
	}
	return ""
}
