package sweep

import (
	"fmt"
	"math"

	"github.com/viewline/viewline/internal/measure/ratio"
)

const (
	// driftPairs is the number of ratios that a setting with few runs gets, by dividing the halves of each into blocks.
	driftPairs = 10
	// driftCaution divides the rate of false alarms, because the blocks of one run are not quite independent.
	driftCaution = 25
)

// driftWarning names the runs of the settings whose throughput differs between the halves of the measurement, by more
// than its noise explains and by more than ratio.Margin. It returns "" if there are none.
func driftWarning(runs []Run) string {
	settings := groups(runs, "")
	count, largest := 0, 1.0
	for _, same := range settings {
		drift := ratio.Of(driftRatios(same))
		size := math.Abs(math.Log(drift.Mean))
		if drift.Pairs == 0 || size <= math.Log(ratio.Margin) ||
			drift.Among(driftCaution*len(settings)).Verdict != ratio.Differs {
			continue
		}
		count += len(same)
		if size > math.Abs(math.Log(largest)) {
			largest = drift.Mean
		}
	}
	if count == 0 {
		return ""
	}
	verb, bound := "rose", ""
	if largest < 1 {
		verb = "fell"
	}
	if len(runs) > 1 {
		bound = "up to "
	}
	return fmt.Sprintf("%s may be too short for the throughput to settle, which %s by %s%.0f %% "+
		"from the first half to the second: raise --warm-up",
		nameRuns(count, len(runs)), verb, bound, 100*math.Abs(largest-1))
}

// driftRatios divides the commits of each block in the second half of a run by those of its counterpart in the first.
// With enough runs, a half is one block. Runs with faults are unsteady on purpose.
func driftRatios(same []Run) (ratios []float64) {
	wanted := 1
	if len(same) < RepeatsForInterval {
		wanted = (driftPairs + len(same) - 1) / len(same)
	}
	for _, run := range same {
		commits := run.Result.Series.Commits
		half := (len(commits) - 1) / 2 // the last interval may have another length
		if len(run.Load.Faults) > 0 || half == 0 {
			continue
		}
		first, second := commits[:half], commits[len(commits)-1-half:]
		blocks := min(wanted, half)
		for block := range blocks {
			from, to := block*half/blocks, (block+1)*half/blocks
			ratios = append(ratios, blockSize(second[from:to])/blockSize(first[from:to]))
		}
	}
	return ratios
}

// blockSize returns the commits of some intervals plus one, so that a block without any still has a ratio.
func blockSize(commits []uint64) float64 {
	size := 1.0
	for _, count := range commits {
		size += float64(count)
	}
	return size
}
