// Package local applies package health to a replica in this process. It is separate because clients link that package,
// and must not link replication.
package local

import (
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/replication"
)

// Problem returns why a replica is not healthy, if it is not. values are its counters or its measures, and serving is
// the state of its server. disk is nil if the backend itself watches the free space.
func Problem(
	status *replication.Status, values map[string]uint64, serving bool, disk *diskspace.Gauge, condition health.Condition,
) (cause health.Cause, problem string) {
	backend := counters.OfReplication(values)
	r := health.Replica{
		State: status.Protocol, Reason: status.Reason, Lag: backend.Lag, Condition: condition,
		IdlePrimary: status.Role == replication.RolePrimary && !serving,
		DiskFull:    disk != nil && disk.Admit(0) != nil,
	}
	if status.Failure != nil {
		r.Failure = status.Failure.Error()
	}
	if status.Role == replication.RoleBackup { // Raft has no such bound, but an isolated follower starts an election
		r.StalenessMillis, r.NeverCurrent = backend.StateAgeMillis, !backend.HasStateAge && status.Backend == "vr"
	}
	return r.Problem()
}
