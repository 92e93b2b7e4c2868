package health

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheOldestPendingOperationCounts(t *testing.T) {
	disk := Disk{Delay: 30}
	disk.AddPending("a write", 20)
	disk.AddPending("a read", 10)
	require.Equal(t, Disk{Pending: 20, PendingOperation: "a write", Delay: 30}, disk)
}

func TestAProblemNamesWhatWasMeasured(t *testing.T) {
	v := Vitals{StallAfter: StallMin, Waited: 3000, Disk: Disk{ReadLatency: 200}, Coordinator: "node1:7000"}
	require.Contains(t, v.describe(DiskStalled), "a request has been pending for 3 s")
	require.Contains(t, v.describe(DiskSlow), "a read of a data file takes 200 ms")
	require.Contains(t, v.describe(CutOff), " at node1:7000,")
}
