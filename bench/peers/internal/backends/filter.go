package backends

import (
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/replication"
)

// filterRequest replaces the settings of a process's frameFilter.
type filterRequest struct {
	// Isolated drops all frames from and to the replica.
	Isolated bool `json:"isolated"`
	// Primary is the replica whose replacement is to be timed; 0: none.
	Primary replication.ReplicaID `json:"primary"`
}

// frameFilter sees every frame that a replica sends or receives. Backups that are up to date exchange frames only with
// their primary, so in every backend the first frame between two backups marks the start of an election.
type frameFilter struct {
	settings      atomic.Pointer[filterRequest]
	electionStart atomic.Pointer[time.Time]
}

func (f *frameFilter) set(r filterRequest) (none any, err error) {
	f.settings.Store(&r)
	return nil, nil
}

// pass implements transport.Options.Pass.
func (f *frameFilter) pass(_, from, to uint32) bool {
	settings := f.settings.Load()
	if settings == nil {
		return true
	}
	if primary := uint32(settings.Primary); primary != 0 && from != primary && to != primary {
		f.electionStart.CompareAndSwap(nil, new(time.Now()))
	}
	return !settings.Isolated
}
