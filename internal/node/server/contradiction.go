package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/counters"
)

// A replica that contradicts its group may have the last copy of acknowledged writes. Its node closes it, and marks its
// directory. It then neither opens nor deletes that directory until an operator decides, except that a majority
// resumes; see health.Arbiter.

// contradiction is the failure of such a replica.
type contradiction struct {
	cause       health.Cause
	description string
}

// Error implements error.
func (c *contradiction) Error() string { return "it contradicts its group: " + c.description }

// contradictionOf returns the contradiction that has caused a failure, or nil.
func contradictionOf(failure error) *contradiction {
	if found, is := errors.AsType[*contradiction](failure); is {
		return found
	}
	if backend.IsLogConflict(failure) {
		return &contradiction{cause: health.LogConflict, description: failure.Error()}
	}
	return nil
}

// checkUnmarked returns the contradiction that a data directory records, or nil.
func (r *localReplica) checkUnmarked(data string) error {
	cause, description, err := datadir.ReadContradiction(data)
	if errors.Is(err, fs.ErrNotExist) { // rule: ContradictionStaysClosed (true)
		return nil
	}
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	if health.Cause(cause) != health.LogConflict {
		cause = string(health.Outvoted)
	}
	return &contradiction{cause: health.Cause(cause), description: description}
}

// markContradiction records the replica's contradiction in its directory, if it has one and has not done so yet.
func (r *localReplica) markContradiction() error {
	found := contradictionOf(r.failure())
	if found == nil {
		return nil
	}
	return r.data.Use(func(data string) error {
		if _, _, err := datadir.ReadContradiction(data); err == nil {
			return nil
		}
		return datadir.MarkContradiction(data, string(found.cause), found.description)
	})
}

// awaitResume marks the directory of a closed replica, and waits until that may resume. It returns false if ctx ends
// first.
func (r *localReplica) awaitResume(ctx context.Context) bool {
	for marked, warned := false, false; ; {
		if !marked {
			err := r.markContradiction()
			if marked = err == nil; !marked && !warned {
				warned = true
				r.options.Logger.Error("cannot record the contradiction; retrying", "error", err)
			}
		}
		if !env.Pause(ctx, reopenInterval) {
			return false
		}
		if r.currentVerdict().Resume && r.data.Use(datadir.UnmarkContradiction) == nil {
			r.resumes.Add(1)
			r.options.Logger.Warn("the replica resumes, because the one that contradicted it has stopped")
			return true
		}
	}
}

// currentVerdict returns the latest result of judge.
func (r *localReplica) currentVerdict() health.Verdict {
	if verdict := r.verdict.Load(); verdict != nil {
		return *verdict
	}
	return health.Verdict{}
}

// contradictionCause returns the cause of a replica that is closed because of a contradiction, or "". It does no I/O.
func (r *localReplica) contradictionCause() health.Cause {
	if hosted := r.hosted.Load(); hosted != nil && isStandIn(hosted) {
		if cause := hosted.Condition().Cause; cause.IsContradiction() {
			return cause
		}
	}
	return ""
}

// judge compares the replica with the reports of the other members. keepOpen acts on the verdict.
func (r *watchedReplica) judge() {
	own := health.Standing{Replica: r.config.Replica, Release: r.node.version, Cause: r.contradictionCause()}
	if hasher := r.hasher.Load(); hasher != nil {
		at, hash := hasher.Newest()
		own.HashAt, own.Hash = uint64(at), hash
	}
	var peers []health.Standing
	for _, report := range r.reports {
		s := report.status
		hashed := counters.OfReplication(s.GetCounters())
		peers = append(peers, health.Standing{
			Replica: s.GetReplica(), Release: report.release, HashAt: hashed.StateHashAt, Hash: hashed.StateHash,
			Cause: health.Cause(s.GetCause()), Serving: s.GetServing(),
		})
	}
	var members []uint32
	for _, member := range r.addresses.membership().Members {
		members = append(members, uint32(member.ID))
	}
	verdict := r.arbiter.Judge(own, int(r.resumes.Load()), peers, members)
	if verdict.Disputed && !r.currentVerdict().Disputed {
		r.options.Logger.Error("the replica and another member hold different data after the same operations",
			"op", own.HashAt)
	}
	r.verdict.Store(&verdict)
}

// contradictions counts the node's replicas and directories that await an operator's decision.
func (n *RunningNode) contradictions() uint64 {
	count := len(n.keptDirectories())
	for _, r := range n.local() {
		if r.contradictionCause() != "" || r.currentVerdict().Disputed {
			count++
		}
	}
	return uint64(count)
}

// keptDirectories returns the result of the last findKeptDirectories.
func (n *RunningNode) keptDirectories() []string {
	if kept := n.kept.Load(); kept != nil {
		return *kept
	}
	return nil
}

// findKeptDirectories lists the marked directories of the node's former replicas.
func (a *agent) findKeptDirectories() {
	entries, err := os.ReadDir(a.store.options.Directory)
	if err != nil {
		return // the next heartbeat tries again
	}
	current := map[string]bool{}
	for _, r := range a.node.local() {
		current[config.NodeName(r.config.Group, r.config.Replica)] = true
	}
	var kept []string
	for _, entry := range entries {
		if current[entry.Name()] {
			continue
		}
		data := filepath.Join(a.store.options.Directory, entry.Name(), config.DataDirectory)
		if _, _, err := datadir.ReadContradiction(data); err == nil {
			kept = append(kept, entry.Name())
		}
	}
	a.node.kept.Store(&kept)
}

// mustKeep reports whether the node may not delete a replica's directory.
func (s *Store) mustKeep(directory string) bool {
	return datadir.HasContradiction(filepath.Join(directory, config.DataDirectory)) // rule: ContradictionIsKept
}
