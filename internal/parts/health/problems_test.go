package health

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProblemsAndTheirCauses(t *testing.T) {
	sick := func(cause Cause, v Vitals) Replica {
		return Replica{State: "normal", Condition: Condition{Cause: cause, Problem: v.describe(cause)}}
	}
	for _, c := range []struct {
		cause   Cause
		text    string
		replica Replica
	}{
		{"", "", Replica{State: "normal"}},
		{
			DiskStalled, "has a disk that does not respond: a write of the log has been pending for 7 s",
			sick(DiskStalled, Vitals{Disk: Disk{Pending: 7000, PendingOperation: "a write of the log"}}),
		},
		{DiskSlow, "has a slow disk: a write of the log takes 500 ms", sick(DiskSlow, Vitals{Disk: Disk{WriteLatency: 500}})},
		{
			CutOff, "cannot reach the coordinator, although other nodes can: no response for 2 s",
			sick(CutOff, Vitals{Unanswered: 2000}),
		},
		{PrimaryUnheard, "has not heard from its primary for 6 s", Replica{State: "normal", StalenessMillis: 6000}},
		{DiskFull, "may be unable to save its votes and its log: the disk is full", Replica{State: "normal", DiskFull: true}},
		{
			DiskFailing, "has stopped: waiting for its disk to work: input/output error",
			Replica{Failure: AwaitsDisk + ": input/output error", Condition: Condition{Cause: DiskFailing}},
		},
		{
			CheckpointDamaged, "is transferring: its checkpoint is damaged",
			Replica{State: "transferring", Reason: AwaitsCheckpoint, Condition: Condition{Cause: CheckpointDamaged}},
		},
		{Other, "has stopped: damaged", Replica{Failure: "damaged", Condition: Condition{Cause: DiskSlow, Problem: "is slow"}}},
		{Other, "lags by 20000 operations", Replica{State: "normal", Lag: 20000}},
	} {
		cause, problem := c.replica.Problem()
		require.Equal(t, c.text, problem)
		require.Equal(t, c.cause, cause, c.text)
	}
}
