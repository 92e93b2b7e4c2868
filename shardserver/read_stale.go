package shardserver

import pb "github.com/viewline/viewline/proto/viewline/v1"

// staleRead is a snapshot that any replica can serve if its resolved timestamp covers it. That needs no read barrier
// and no read timestamps, and saves the trip to a distant primary. Otherwise the primary serves it like any other.
type staleRead struct {
	*call
	snapshot    resolvable
	isEstimated bool // the clerk has estimated the timestamp, which may not have been issued
}

// resolvable is a snapshotRead or a snapshotScan.
type resolvable interface {
	target() readTarget
	beginAtPrimary()
	// readResolved responds from the applied state.
	readResolved()
}

func (r *staleRead) target() readTarget {
	target := r.snapshot.target()
	target.isAnywhere = true
	return target
}

// begin serves the read. A backup that is too far behind redirects it to the primary.
func (r *staleRead) begin() {
	s := r.server
	ts := r.snapshot.target().at
	s.counters.snapshotReads++
	if s.state.ReadableAt(ts) {
		r.snapshot.readResolved()
		return
	}
	if s.servingTerm() == nil {
		r.failNotServing()
		return
	}
	s.resolver.activate() // so that backups can serve the next ones
	switch {
	case !r.isEstimated:
		r.snapshot.beginAtPrimary()
	case ts < s.state.OldestReadable():
		r.failTooOld(ts)
	default: // the floor of the next term would not protect a timestamp that was not issued
		r.failf(pb.Code_CODE_UNAVAILABLE,
			"the coordinator issued no timestamp for the snapshot, and shard %d has not resolved the estimated one",
			s.options.Shard)
	}
}
