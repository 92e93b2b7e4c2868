package replicationtest

import (
	"sync"

	"github.com/viewline/viewline/replication"
)

// viewChecker records the primary of each view, across restarts.
type viewChecker struct {
	mu       sync.Mutex // guards leaders
	leaders  map[replication.ViewNumber]replication.ReplicaID
	watching sync.WaitGroup
}

// watch checks, until a replica is closed, that the views that it leads increase and were never led before.
func (v *viewChecker) watch(t T, id replication.ReplicaID, replica replication.Replicator) {
	errorf := t.Errorf
	v.watching.Go(func() {
		last := replication.ViewNumber(0)
		for event := range replica.Events() {
			if !event.Leading {
				continue
			}
			if earlier, led := v.record(event.View, id); led || event.View <= last {
				errorf("view %d is led by replica %d; its earlier primary was %d, and this replica's previous view %d", event.View, id, earlier, last)
			}
			last = event.View
		}
	})
}

// record records the primary of a view, and returns an earlier one, if any.
func (v *viewChecker) record(view replication.ViewNumber, id replication.ReplicaID) (earlier replication.ReplicaID, led bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	earlier, led = v.leaders[view]
	if v.leaders == nil {
		v.leaders = map[replication.ViewNumber]replication.ReplicaID{}
	}
	v.leaders[view] = id
	return earlier, led
}

// count returns how many views were led.
func (v *viewChecker) count() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.leaders)
}

// wait returns when all replicas are closed.
func (v *viewChecker) wait() { v.watching.Wait() }
