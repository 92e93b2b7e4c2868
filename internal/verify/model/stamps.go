package model

import (
	"context"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/stamplog"
)

// stampedLog lies between the ballast and the tree. Like the keys of libraries, it is outside of every keyRange.
const stampedLog stamplog.Log = "n/"

// pollPauseMax is about as long as the delay of a commit, so that polls overtake some of them.
const pollPauseMax = 300 * time.Millisecond

// appendEntry appends to the log. The model stamps the entry itself, so copies and watches check the stamp too.
func (r *run) appendEntry(context.Context) error {
	log := r.w.follower.Log
	n, value := len(r.entries), strconv.Itoa(r.w.below(1<<30))
	r.entries = append(r.entries, value)
	r.addWrite("append a stamped entry", value, func(s *state) { s.set(log.Key(s.ts, n), value, 0) })
	return log.Append(r.tx, n, value)
}

// pollLog lets the follower scan once.
func (w *Workload) pollLog(ctx context.Context, c *client) {
	w.Tolerate("a poll of the log", c.View(ctx, func(s *clerk.Snapshot) error {
		return w.follower.Poll(ctx, s, pick(w, 0, 0, 3))
	}))
}

// checkLog compares the follower's entries with those of the committed records.
func (w *Workload) checkLog(records []*record) error {
	var commits []stamplog.Commit
	for _, r := range records {
		commits = append(commits, stamplog.Commit{TS: r.ts, Values: r.entries})
		if r.unknown.Number > 0 {
			w.counts["stamped entries with an unknown outcome"] += len(r.entries)
		}
	}
	return w.follower.Check(commits)
}
