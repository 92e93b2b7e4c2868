package history

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/packed"
)

// The defaults of the options.
const (
	readStampsMaxDefault  = 1 << 17
	decisionsMaxDefault   = 1 << 22
	preparedMaxDefault    = 1 << 16
	inFlightMaxDefault    = 1 << 14
	snapStampsMaxDefault  = 1 << 17
	rangeStampsMaxDefault = 1 << 12
	waitsMaxDefault       = 1 << 14

	// manyDecisionsMaxDefault replaces decisionsMaxDefault from formatManyDecisions on.
	manyDecisionsMaxDefault = 1 << 26

	preparedBytesMaxDefault = 512 << 20
	heldBackBytesMaxDefault = 4 << 30
)

// attemptSpanNone is an Options.attemptSpan for transactions of one attempt.
const attemptSpanNone = ^txn.Timestamp(0)

// errOptions matches every error of Validate.
var errOptions = errors.New("history: invalid options")

// Options configure a State. The limits influence verdicts, so they must be the same on all replicas of a group,
// and must not change during the life of its log.
type Options struct {
	// Shard is the number of the shard; never 0.
	Shard txn.ShardID
	// SlotOf maps a key to its slot, below txn.SlotCount. It must be the same on all replicas and never change. An
	// AssignSlots with a Plan replaces it.
	SlotOf func(oid string) uint16
	// ReadStampsMax limits the keys with their own replicated read timestamp; 0 means readStampsMaxDefault.
	ReadStampsMax int
	// DecisionsMax limits the transaction records, including those of prepared transactions. Most take 10 to 20
	// bytes. 0 means the default of the log's format: decisionsMaxDefault or manyDecisionsMaxDefault.
	DecisionsMax int
	// DecisionRunMax limits the decisions in one packed run, up to the default of 65,536. It influences no verdict and
	// may differ between replicas; tests use small values.
	DecisionRunMax int
	// PreparedMax limits the history line; 0 means preparedMaxDefault.
	PreparedMax int
	// attemptSpan is the largest distance between the timestamps of one transaction's attempts. The record horizon
	// stays this far below the threshold. No clerk may use a larger one (commit.Options.attemptSpan). 0 means
	// txn.attemptSpan.
	attemptSpan txn.Timestamp
	// OpenRows opens the store of a spilled checkpoint. Unless it returns keep, the state loads all keys into memory. The
	// caller closes the store when the state no longer uses it.
	OpenRows func(index [32]byte) (store rows.Store, keep bool, err error)
	// LoadLimit, if set, lets RestoreFiles spill while it loads.
	LoadLimit rows.LoadLimit
	// Overlap, if set, runs two functions concurrently, and returns when both have. RestoreFiles then decodes a large
	// file while it installs the keys.
	Overlap func(first, second func())
}

// Validate returns an errOptions if the options are invalid.
func (o Options) Validate() error {
	switch {
	case o.Shard == 0:
		return fmt.Errorf("%w: Shard is 0, which is the coordinator's group", errOptions)
	case o.SlotOf == nil:
		return fmt.Errorf("%w: SlotOf is missing", errOptions)
	case o.ReadStampsMax < 0 || o.DecisionsMax < 0 || o.PreparedMax < 0:
		return fmt.Errorf("%w: a negative bound: ReadStampsMax %d, DecisionsMax %d, PreparedMax %d",
			errOptions, o.ReadStampsMax, o.DecisionsMax, o.PreparedMax)
	case o.DecisionRunMax < 0 || o.DecisionRunMax > packed.RowsMax:
		return fmt.Errorf("%w: DecisionRunMax is %d, it must be between 0 and %d", errOptions, o.DecisionRunMax, packed.RowsMax)
	}
	return nil
}

func (o Options) withDefaults() Options {
	o.ReadStampsMax = cmp.Or(o.ReadStampsMax, readStampsMaxDefault)
	o.DecisionRunMax = cmp.Or(o.DecisionRunMax, packed.RowsMax)
	o.PreparedMax = cmp.Or(o.PreparedMax, preparedMaxDefault)
	o.attemptSpan = cmp.Or(o.attemptSpan, txn.AttemptSpan)
	return o
}

// PrimaryOptions configure a Primary. They may differ between replicas.
type PrimaryOptions struct {
	// InFlightMax limits the operations between Admit and Apply; 0 means inFlightMaxDefault.
	InFlightMax int
	// snapStampsMax limits the keys with their own read timestamp on the primary; 0 means snapStampsMaxDefault.
	snapStampsMax int
	// ReadStampBytesMax, if set, lowers that limit to the keys that fit into this much memory.
	ReadStampBytesMax int64
	// rangeStampsMax limits the spans of keys with distinct range read timestamps. It must be at least 3; 0 means
	// rangeStampsMaxDefault.
	rangeStampsMax int
	// WaitsMax limits the requests that wait for a decision; 0 means waitsMaxDefault.
	WaitsMax int
	// PreparedBytesMax limits the bytes of the transactions on the line and in flight; 0 means
	// preparedBytesMaxDefault.
	PreparedBytesMax int
	// HeldBackBytesMax limits the old versions that are kept only because a transaction is undecided. Above it the
	// shard accepts no new writes, and only finishes prepared transactions. 0 means heldBackBytesMaxDefault.
	HeldBackBytesMax int64
	// MemoryMax limits State.DataBytes: the shard refuses transactions that would exceed it. It also limits history;
	// see Primary.HorizonForMemory. A replica with a disk spills instead. 0 means no limit.
	MemoryMax int64
}

// Validate returns an errOptions if the options are invalid.
func (o PrimaryOptions) Validate() error {
	if o.MemoryMax < 0 {
		return fmt.Errorf("%w: a negative bound: MemoryMax %d", errOptions, o.MemoryMax)
	}
	if o.rangeStampsMax < 0 || o.rangeStampsMax > 0 && o.rangeStampsMax < 3 {
		return fmt.Errorf("%w: RangeStampsMax is %d, it must be 0 or at least 3", errOptions, o.rangeStampsMax)
	}
	if o.InFlightMax < 0 || o.snapStampsMax < 0 || o.WaitsMax < 0 || o.PreparedBytesMax < 0 || o.HeldBackBytesMax < 0 {
		return fmt.Errorf("%w: a negative bound: InFlightMax %d, SnapStampsMax %d, WaitsMax %d, PreparedBytesMax %d, HeldBackBytesMax %d",
			errOptions, o.InFlightMax, o.snapStampsMax, o.WaitsMax, o.PreparedBytesMax, o.HeldBackBytesMax)
	}
	return nil
}

func (o PrimaryOptions) withDefaults() PrimaryOptions {
	o.InFlightMax = cmp.Or(o.InFlightMax, inFlightMaxDefault)
	o.snapStampsMax = cmp.Or(o.snapStampsMax, snapStampsMaxDefault)
	if o.ReadStampBytesMax > 0 {
		o.snapStampsMax = int(min(int64(o.snapStampsMax), 1+o.ReadStampBytesMax/objectBytes))
	}
	o.rangeStampsMax = cmp.Or(o.rangeStampsMax, rangeStampsMaxDefault)
	o.WaitsMax = cmp.Or(o.WaitsMax, waitsMaxDefault)
	o.PreparedBytesMax = cmp.Or(o.PreparedBytesMax, preparedBytesMaxDefault)
	o.HeldBackBytesMax = cmp.Or(o.HeldBackBytesMax, heldBackBytesMaxDefault)
	return o
}
