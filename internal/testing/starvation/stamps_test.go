package starvation

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/verify/stamplog"
	"github.com/viewline/viewline/txn"
)

const (
	stampedLog stamplog.Log = "log/"
	// stampsStream is the stream of dice for drawStamps.
	stampsStream = 51
	// overtakenMax is the number of attempts that scans may overtake before a stamped commit gives up.
	overtakenMax = 32
)

// drawStamps lets some functions append to a log. Its followers poll both faster and slower than a commit arrives.
func (p *program) drawStamps() {
	d := newDice(p.seed, stampsStream)
	if !d.percent(25) {
		return
	}
	s := step{kind: stepPutStamped, area: areaLog, count: between(d, 1, 3)}
	p.steps = slices.Insert(p.steps, d.IntN(len(p.steps)+1), s)
	if d.percent(80) {
		p.neighbors = append(p.neighbors, neighbor{
			kind: neighborFollow, area: areaLog, callers: oneOf(d, 1, 1, 2),
			gap: between(d, p.roundTrip()/8, 4*p.roundTrip()), sharesClerk: p.bitsPerSecond == 0 && d.percent(15),
		})
	}
}

// overtakenTime returns the time that a stamped commit may spend on attempts that followers overtake.
func (p *program) overtakenTime() time.Duration {
	if !slices.ContainsFunc(p.neighbors, func(n neighbor) bool { return n.kind == neighborFollow }) {
		return 0
	}
	return overtakenMax * (p.transfer() + 2*p.roundTrip())
}

// isOvertaken reports whether an error says that scans have overtaken a stamped commit.
func isOvertaken(err error) bool {
	limit, ok := errors.AsType[*txn.LimitError](err)
	return ok && strings.Contains(limit.Name, "overtaken")
}

// polls counts the polls of the log during a run. Each can overtake only one attempt.
func (r *record) polls(during run) (count int) {
	for _, a := range r.accesses {
		if a.key == string(stampedLog) && a.overlaps(during.span) {
			count++
		}
	}
	return count
}

// checkLog returns an error unless each follower, and a new one, receives exactly the entries that have committed.
func (c *call) checkLog(ctx context.Context, hasCommitted bool) error {
	if !c.uses(areaLog) {
		return nil
	}
	var commits []stamplog.Commit
	if hasCommitted {
		commits = []stamplog.Commit{{TS: c.last.Timestamp(), Values: c.entries}}
	}
	for _, follower := range append(c.followers, &stamplog.Follower{Log: stampedLog}) {
		if err := errors.Join(follower.CatchUp(ctx, c.near), follower.Check(commits)); err != nil {
			return err
		}
	}
	return nil
}
