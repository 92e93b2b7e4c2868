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
	ReadStampsMaxDefault  = 1 << 17
	DecisionsMaxDefault   = 1 << 22
	PreparedMaxDefault    = 1 << 16
	InFlightMaxDefault    = 1 << 14
	SnapStampsMaxDefault  = 1 << 17
	RangeStampsMaxDefault = 1 << 12
	WaitsMaxDefault       = 1 << 14

	// ManyDecisionsMaxDefault replaces DecisionsMaxDefault from formatManyDecisions on.
	ManyDecisionsMaxDefault = 1 << 26

	PreparedBytesMaxDefault = 512 << 20
	HeldBackBytesMaxDefault = 4 << 30
)

// AttemptSpanNone is an Options.AttemptSpan for transactions of one attempt.
const AttemptSpanNone = ^txn.Timestamp(0)

// ErrOptions matches every error of Validate.
var ErrOptions = errors.New("history: invalid options")

// Options configure a State. The limits influence verdicts, so they must be the same on all replicas of a group,
// and must not change during the life of its log.
type Options struct {
	// Shard is the number of the shard; never 0.
	Shard txn.ShardID
	// SlotOf maps a key to its slot, below txn.SlotCount. It must be the same on all replicas and never change. An
	// AssignSlots with a Plan replaces it.
	SlotOf func(oid string) uint16
	// ReadStampsMax limits the keys with their own replicated read timestamp; 0 means ReadStampsMaxDefault.
	ReadStampsMax int
	// DecisionsMax limits the transaction records, including those of prepared transactions. Most take 10 to 20
	// bytes. 0 means the default of the log's format: DecisionsMaxDefault or ManyDecisionsMaxDefault.
	DecisionsMax int
	// DecisionRunMax limits the decisions in one packed run, up to the default of 65,536. It influences no verdict and
	// may differ between replicas; tests use small values.
	DecisionRunMax int
	// PreparedMax limits the history line; 0 means PreparedMaxDefault.
	PreparedMax int
	// AttemptSpan is the largest distance between the timestamps of one transaction's attempts. The record horizon
	// stays this far below the threshold. No clerk may use a larger one (commit.Options.AttemptSpan). 0 means
	// txn.AttemptSpan.
	AttemptSpan txn.Timestamp
	// OpenRows opens the store of a spilled checkpoint. Unless it returns keep, the state loads all keys into memory. The
	// caller closes the store when the state no longer uses it.
	OpenRows func(index [32]byte) (store rows.Store, keep bool, err error)
	// LoadLimit, if set, lets RestoreFiles spill while it loads.
	LoadLimit rows.LoadLimit
}

// Validate returns an ErrOptions if the options are invalid.
func (o Options) Validate() error {
	switch {
	case o.Shard == 0:
		return fmt.Errorf("%w: Shard is 0, which is the coordinator's group", ErrOptions)
	case o.SlotOf == nil:
		return fmt.Errorf("%w: SlotOf is missing", ErrOptions)
	case o.ReadStampsMax < 0 || o.DecisionsMax < 0 || o.PreparedMax < 0:
		return fmt.Errorf("%w: a negative bound: ReadStampsMax %d, DecisionsMax %d, PreparedMax %d",
			ErrOptions, o.ReadStampsMax, o.DecisionsMax, o.PreparedMax)
	case o.DecisionRunMax < 0 || o.DecisionRunMax > packed.RowsMax:
		return fmt.Errorf("%w: DecisionRunMax is %d, it must be between 0 and %d", ErrOptions, o.DecisionRunMax, packed.RowsMax)
	}
	return nil
}

func (o Options) withDefaults() Options {
	o.ReadStampsMax = cmp.Or(o.ReadStampsMax, ReadStampsMaxDefault)
	o.DecisionRunMax = cmp.Or(o.DecisionRunMax, packed.RowsMax)
	o.PreparedMax = cmp.Or(o.PreparedMax, PreparedMaxDefault)
	o.AttemptSpan = cmp.Or(o.AttemptSpan, txn.AttemptSpan)
	return o
}

// PrimaryOptions configure a Primary. They may differ between replicas.
type PrimaryOptions struct {
	// InFlightMax limits the operations between Admit and Apply; 0 means InFlightMaxDefault.
	InFlightMax int
	// SnapStampsMax limits the keys with their own read timestamp on the primary; 0 means SnapStampsMaxDefault.
	SnapStampsMax int
	// RangeStampsMax limits the spans of keys with distinct range read timestamps. It must be at least 3; 0 means
	// RangeStampsMaxDefault.
	RangeStampsMax int
	// WaitsMax limits the requests that wait for a decision; 0 means WaitsMaxDefault.
	WaitsMax int
	// PreparedBytesMax limits the bytes of the transactions on the line and in flight; 0 means
	// PreparedBytesMaxDefault.
	PreparedBytesMax int
	// HeldBackBytesMax limits the old versions that are kept only because a transaction is undecided. Above it the
	// shard accepts no new writes, and only finishes prepared transactions. 0 means HeldBackBytesMaxDefault.
	HeldBackBytesMax int64
	// MemoryMax limits State.DataBytes: the shard refuses transactions that would exceed it. It also limits history;
	// see Primary.HorizonForMemory. A replica with a disk spills instead. 0 means no limit.
	MemoryMax int64
}

// Validate returns an ErrOptions if the options are invalid.
func (o PrimaryOptions) Validate() error {
	if o.MemoryMax < 0 {
		return fmt.Errorf("%w: a negative bound: MemoryMax %d", ErrOptions, o.MemoryMax)
	}
	if o.RangeStampsMax < 0 || o.RangeStampsMax > 0 && o.RangeStampsMax < 3 {
		return fmt.Errorf("%w: RangeStampsMax is %d, it must be 0 or at least 3", ErrOptions, o.RangeStampsMax)
	}
	if o.InFlightMax < 0 || o.SnapStampsMax < 0 || o.WaitsMax < 0 || o.PreparedBytesMax < 0 || o.HeldBackBytesMax < 0 {
		return fmt.Errorf("%w: a negative bound: InFlightMax %d, SnapStampsMax %d, WaitsMax %d, PreparedBytesMax %d, HeldBackBytesMax %d",
			ErrOptions, o.InFlightMax, o.SnapStampsMax, o.WaitsMax, o.PreparedBytesMax, o.HeldBackBytesMax)
	}
	return nil
}

func (o PrimaryOptions) withDefaults() PrimaryOptions {
	o.InFlightMax = cmp.Or(o.InFlightMax, InFlightMaxDefault)
	o.SnapStampsMax = cmp.Or(o.SnapStampsMax, SnapStampsMaxDefault)
	o.RangeStampsMax = cmp.Or(o.RangeStampsMax, RangeStampsMaxDefault)
	o.WaitsMax = cmp.Or(o.WaitsMax, WaitsMaxDefault)
	o.PreparedBytesMax = cmp.Or(o.PreparedBytesMax, PreparedBytesMaxDefault)
	o.HeldBackBytesMax = cmp.Or(o.HeldBackBytesMax, HeldBackBytesMaxDefault)
	return o
}
