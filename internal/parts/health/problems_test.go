package health

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Release 1.1.0 sends these texts, and recognizes each cause by its text.
func TestCausesKeepTheirText(t *testing.T) {
	sick := func(cause Cause, v Vitals) Replica {
		return Replica{State: "normal", Condition: Condition{Cause: cause, Problem: v.describe(cause)}}
	}
	for text, replica := range map[string]Replica{
		"": {State: "normal"},
		"has a disk that does not respond: a write of the log has been pending for 7 s": sick(
			DiskStalled, Vitals{Disk: Disk{Pending: 7000, PendingOperation: "a write of the log"}}),
		"has a slow disk: a write of the log takes 500 ms": sick(DiskSlow, Vitals{Disk: Disk{WriteLatency: 500}}),
		"cannot reach the coordinator, although other nodes can: no response for 2 s": sick(
			CutOff, Vitals{Unanswered: 2000}),
		"has not heard from its primary for 6 s":                        {State: "normal", StalenessMillis: 6000},
		"may be unable to save its votes and its log: the disk is full": {State: "normal", DiskFull: true},
		"has stopped: waiting for its disk to work: input/output error": {
			Failure: AwaitsDisk + ": input/output error", Condition: Condition{Cause: DiskFailing},
		},
		"is transferring: its checkpoint is damaged": {
			State: "transferring", Reason: AwaitsCheckpoint, Condition: Condition{Cause: CheckpointDamaged},
		},
		"has stopped: damaged":     {Failure: "damaged", Condition: Condition{Cause: DiskSlow, Problem: slowPrefix}},
		"lags by 20000 operations": {State: "normal", Lag: 20000},
	} {
		cause, problem := replica.Problem()
		require.Equal(t, text, problem)
		require.Equal(t, cause, ParseCause("", text), text)
	}
}
