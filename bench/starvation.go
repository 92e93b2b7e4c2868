package bench

import "time"

// activity is what a caller has done during the measurement.
type activity struct {
	busy      time.Duration // in calls
	completed uint64        // the calls that Result.Commits counts
}

func (a *activity) add(other activity) {
	a.busy += other.busy
	a.completed += other.completed
}

// isStarved reports whether the caller completed nothing, although it was busy. At a low rate, or with few operations,
// a caller may have had nothing to do.
func (a *activity) isStarved(elapsed time.Duration) bool {
	return a.completed == 0 && a.busy > elapsed/2
}

// starvedShare returns Result.Starved after the callers have stopped.
func (r *run) starvedShare(elapsed time.Duration) float64 {
	if r.options.Offered > 0 { // each call stands for a new client
		return 0
	}
	starved := 0
	for _, c := range r.callers {
		if c != nil && c.activity.isStarved(elapsed) {
			starved++
		}
	}
	return float64(starved) / float64(len(r.callers))
}
