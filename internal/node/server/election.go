package server

import (
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/replication"
)

// election is a view in which a shard's replica has become primary on a nearly full disk; see health.Election.
type election struct {
	view replication.ViewNumber
	at   time.Time
	// ended is set by the sicknessWatch when the replica is to serve, or the view is over.
	ended atomic.Bool
}

// declines implements rowfiles.Disk.Declines. The first call for a view asks the sicknessWatch to decide.
func (r *localReplica) declines(view uint64) bool {
	if e := r.election.Load(); e != nil && uint64(e.view) == view {
		return !e.ended.Load()
	}
	if !r.hasCopy() {
		return false
	}
	r.election.Store(&election{view: replication.ViewNumber(view), at: time.Now()})
	select {
	case r.node.elected <- struct{}{}:
	default:
	}
	return true
}

// pendingElection returns the election for whose end the replica waits, or nil.
func (r *localReplica) pendingElection() *election {
	if e := r.election.Load(); e != nil && !e.ended.Load() {
		return e
	}
	return nil
}

// assessWithElection returns the replica's condition, and ends its pending election unless it declines to serve.
func (r *watchedReplica) assessWithElection(now health.Millis, own health.Vitals, group health.Group) health.Condition {
	e := r.pendingElection()
	status := r.status.Load()
	if e != nil && status.View <= e.view {
		group.Election = &health.Election{Age: diskwatch.Millis(time.Since(e.at))}
		if r.lastPrimary.GetEpoch() == r.addresses.membership().Epoch {
			group.Election.Predecessor = r.lastPrimary.GetReplica()
		}
		for i := range group.Peers {
			group.Peers[i].Follows = r.isFollowedBy(group.Peers[i].Replica, e.view)
		}
	}
	condition := r.assessor.Assess(now, own, group)
	if e != nil && !condition.Declines {
		e.ended.Store(true)
	}
	return condition
}

// isFollowedBy reports whether a member has reported that it works in a view.
func (r *watchedReplica) isFollowedBy(member uint32, view replication.ViewNumber) bool {
	for _, report := range r.reports {
		if report.Replica == member {
			return report.status.GetStatus() == "normal" && report.status.GetView() == uint64(view)
		}
	}
	return false
}

// notePrimary remembers another member if it reports that it is the primary of a later view than the last one.
func (r *watchedReplica) notePrimary(report *memberReport) {
	s := report.status
	if s.GetRole() == replication.RolePrimary.String() && s.GetView() >= r.lastPrimary.GetView() {
		r.lastPrimary = s
	}
}
