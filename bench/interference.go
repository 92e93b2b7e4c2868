package bench

import "github.com/viewline/viewline/internal/measure/hostload"

// Interference is the CPU time of the callers' machine that was not available to a run, as fractions of all cores. It
// is measured only on Linux.
type Interference struct {
	// Others is the time of other processes. It is 0 for an existing cluster, whose nodes may be among them.
	Others float64 `json:"other_processes"`
	// Stolen is the time that the hypervisor gave to other virtual machines.
	Stolen float64 `json:"stolen"`
}

func (t Target) interferenceSince(before hostload.Sample) Interference {
	usage := hostload.Read().Since(before)
	if t.Inflict == nil {
		usage.Others = 0
	}
	return Interference(usage)
}
