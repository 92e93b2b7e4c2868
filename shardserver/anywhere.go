package shardserver

import pb "github.com/viewline/viewline/proto/viewline/v1"

// A read of stated age is as of a timestamp a while ago. Any replica answers it that has applied enough of the log to know that
// nothing can commit up to there any more: without the group, and without stamps. Elsewhere the primary answers it as any snapshot.

// beginAnywhere answers the read here, or refuses it if this is a backup that has not come so far. It returns false if the read
// has to go on as at a primary.
func (r *reading) beginAnywhere() bool {
	s := r.server
	switch r.here = s.state.ReadableAt(r.ts); {
	case !r.here && s.serving() != nil:
		s.marks.wanted() // so that any replica can answer the next ones
		if !r.estimated {
			return false
		}
		// The timestamp may not have been issued, so the floor of the next Lead would not protect the read.
		r.fail(pb.Code_CODE_UNAVAILABLE, "the coordinator gave no timestamp, and shard %d has not resolved a snapshot this recent", s.options.Shard)
	case !r.here:
		r.failNotServing()
	case !r.mayRead(): // it is answered
	case r.scan != nil:
		page := s.front.PageAt(*r.scan)
		r.answerWith(func() *pb.Response { return pageOf(page, r.scan) })
	default:
		r.finish()
	}
	return true
}
