package cluster

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/viewline/viewline/txn"
)

// Report is the result of one seed.
type Report struct {
	Seed         uint64        `json:"seed"`
	Steps        uint64        `json:"steps"`
	Lasted       time.Duration `json:"lasted"` // virtual time
	Hash         uint64        `json:"hash"`
	Coverage     Coverage      `json:"coverage"`
	Chains       Chains        `json:"chains"`
	Moves        Moves         `json:"moves"`
	Nodes        Nodes         `json:"nodes"`
	DamagedFiles uint64        `json:"damaged_files"` // checkpoint files that were corrupted before a restart
	Problems     []string      `json:"problems"`

	spills  spillCounts
	watches watchCounts
	shared  sharedCounts
	stamps  stampCounts
	judged  runCounts
}

// Chains counts the prepared attempts that waited for a commit dependency, according to the logs.
type Chains struct {
	Dependents uint64 `json:"dependents"`
	Cascaded   uint64 `json:"cascaded"`  // aborted with a dependency
	TimedOut   uint64 `json:"timed_out"` // aborted because a dependency stayed undecided
	Inherited  uint64 `json:"inherited"` // still prepared when a new term began
}

func (c *Chains) add(other Chains) {
	*c = Chains{c.Dependents + other.Dependents, c.Cascaded + other.Cascaded, c.TimedOut + other.TimedOut, c.Inherited + other.Inherited}
}

// Event is a fault or a protocol event that a batch of many seeds is expected to reach.
type Event uint8

// The events. They are followed by one for each reason in refusals, and one for each kind of fault.
const (
	EventCommitted Event = iota
	EventSeveralShards
	EventAborted
	EventUnknown
	EventForgotten
	EventOutcome
	EventInquiry
	EventRunAgain
	EventView
	EventLatest
	EventScan
	EventReadOnlyUpdate
	EventByRange
	EventChange
	EventRefusal
	EventBeyond
	EventWatched
	EventWatchTooOld
	EventOtherCommitted
	EventCached
	EventUndated
	EventUndatedPrepared
	EventHandover
	EventCommitMany
	EventCheckpoint
	EventFetch
	EventCrashInWrite
	EventFailingWrite
	EventAnotherAttempt
	EventReadOnlyShard
	EventDelete
	EventFence
	EventWait
	EventSnapshotTooOld
	EventFull
	EventWrongShard
	EventFinishedCommitted
	EventFinishedAborted
	eventRefused
	eventFault = eventRefused + refusalCount
	eventCount = eventFault + Event(faultCount)
)

const refusalCount = 7

// refusals returns the reasons for which a shard rejects a prepare. A change of term is not among them, because a group
// accepts a proposal only in the view for which it was made.
func refusals() [refusalCount]txn.Reason {
	return [...]txn.Reason{
		txn.TooOld, txn.NeedsNewerTimestamp, txn.StaleRead, txn.ConflictWithPrepared, txn.ReadByLater, txn.Fenced, txn.Superseded,
	}
}

// String describes the event. The descriptions are also JSON keys, so they must not change.
func (e Event) String() string {
	return [eventCount]string{
		"update committed", "committed over several shards", "caller told that nothing happened", "caller told that the outcome is unknown",
		"outcome forgotten", "outcome found out", "outcome of somebody else's update found out", "function run again", "snapshot read", "latest value read",
		"range scanned", "committed without a write", "cluster placed by range", "value changed without reading it", "condition or change that does not fit the value",
		"sum beyond its bounds",
		"change heard of by a watcher", "watch that was away for too long",
		"update by a client of another make committed", "object taken from such a client's cache", "committed with a timestamp from its shard", "prepared with a timestamp from its shards", "primary's role handed over",
		"commits that share an entry",
		"checkpoint written", "checkpoint fetched from another replica", "crash while writing", "disk failed",
		"committed by a later attempt", "committed with a shard that was only read", "object deleted", "attempt fenced before it came",
		"read waited for a writer", "snapshot too old", "refused: shard full", "refused: wrong shard",
		"transaction finished by a shard: committed", "transaction finished by a shard: aborted",
		"refused: too old", "refused: needs newer timestamp", "refused: stale read", "refused: conflict with prepared", "refused: read by later",
		"refused: fenced", "refused: superseded",
		"fault: replica crashed", "fault: group crashed", "fault: all servers crashed", "fault: replica cut off", "fault: replica cut off in one direction",
		"fault: group stood still", "fault: connections broken", "fault: replica stood still", "fault: role to be handed over", "fault: clerk died",
		"fault: clerk cut off", "fault: replica suspended with its clock",
	}[e]
}

// Coverage counts the events. Its length is part of the API, so newer counters are fields of Report.
type Coverage [eventCount]uint64

// Add adds the counts of other.
func (c *Coverage) Add(other *Coverage) {
	for i := range c {
		c[i] += other[i]
	}
}

// MarshalJSON returns an object with the counts by description.
func (c *Coverage) MarshalJSON() ([]byte, error) {
	counts := map[string]uint64{}
	for i, count := range c {
		counts[Event(i).String()] = count
	}
	return json.Marshal(counts)
}

// glossaryTerms translates the names of events, which are frozen as JSON keys, into the terms of the glossary.
func glossaryTerms() *strings.Replacer {
	return strings.NewReplacer(
		"by a client of another make", "by a raw client",
		"object taken from such a client's", "key read from a raw client's",
		"object", "key",
		"somebody else's", "another client's",
		"found out", "resolved",
		"run again", "retried",
		"heard of by", "delivered to",
		"stood still", "paused",
		"refused: shard full", "refused: shard full", // a limit, unlike the verdicts below
		"refused:", "rejected:",
	)
}

// WriteTable writes how often each event happened.
func (c *Coverage) WriteTable(w io.Writer, seeds uint64) error {
	terms := glossaryTerms()
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	for e := range c {
		fmt.Fprintf(table, "%s\t%d\t%.1f per 1000 seeds\t\n", terms.Replace(Event(e).String()), c[e],
			float64(c[e])*1000/float64(max(seeds, 1)))
	}
	return table.Flush()
}
