package backends

import "github.com/viewline/viewline/internal/platform"

// cpuSeconds returns the CPU time of this process, in user and kernel mode.
func cpuSeconds() (float64, error) {
	used, err := platform.CPUTime()
	return used.Seconds(), err
}
