package runner

import (
	"errors"
	"fmt"
	"strings"

	"github.com/viewline/viewline/internal/measure/hostload"
)

const (
	// stolenMax is the largest fraction of the CPU time that a virtual machine's host may steal from a run that counts.
	stolenMax = 0.05

	// BusyRetriesDefault is the value of Job.BusyRetries for comparisons with a release.
	BusyRetriesDefault = 10
	// BusyRetriesFlag is the flag that sets Job.BusyRetries in every tool.
	BusyRetriesFlag = "busy-retries"
	// BusyRetriesUsage is the help text of that flag.
	BusyRetriesUsage = "repeat a run up to this many times while a virtual machine's host steals over 5 % of the CPU " +
		"time, and then stop as inconclusive; 0 accepts every run"
)

// ErrInconclusive means that every attempt at a step was disturbed. Nothing is stored for it, so the job can resume.
var ErrInconclusive = errors.New("inconclusive: the host stayed busy")

// verdict is what becomes of a completed run.
type verdict int

const (
	accept verdict = iota
	retry
	giveUp
)

// judge decides about a run that follows the given number of retries. It does not see the run's result, so that
// retries cannot select favorable figures.
func judge(stolen float64, retries, retriesMax int) verdict {
	switch {
	case retriesMax <= 0 || stolen <= stolenMax:
		return accept
	case retries < retriesMax:
		return retry
	}
	return giveUp
}

// BusyWarning describes the accepted runs during which the machine was busy, and says how many runs were discarded. It
// returns "" if there are none of either.
func BusyWarning(accepted []hostload.Usage, retries int) string {
	warning := hostload.Warning(accepted...)
	if retries == 0 {
		return warning
	}
	runs := "runs were"
	if retries == 1 {
		runs = "run was"
	}
	warning += fmt.Sprintf("; %d %s repeated, because the host stole over %.0f %% of the CPU time",
		retries, runs, 100*stolenMax)
	return strings.TrimPrefix(warning, "; ")
}
