package callopt

import (
	"time"

	"github.com/viewline/viewline/internal/parts/route"
)

// Pipeline links transactions from Begin that read ahead, and commit one after the other with a write of the same key.
// Each commit then takes one round trip, because it requests the timestamp of the next. One that came with the reads
// would be too old for every later transaction, once a single commit has had to fetch a new one.
//
// Their reads need no new snapshot and may be stale, so the caller must discard what it has read unless it commits.
// Only the clerk uses the fields.
type Pipeline struct {
	Pending route.PendingTimestamp
	Sent    time.Time
}

// Add makes a new transaction part of the pipeline.
func (p *Pipeline) Add(tx interface{ embedded() Run }) { *tx.embedded().pipeline = p }

// Close follows the last commit.
func (p *Pipeline) Close() { p.Pending.Discard() }
