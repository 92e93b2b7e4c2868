package backends

import (
	"cmp"
	"fmt"
	"time"
)

// Terms are the conditions that are the same for every backend.
type Terms struct {
	// Heartbeat is how often an idle primary sends a heartbeat. Raft uses a quarter of ViewChangeTimeout instead.
	Heartbeat time.Duration `json:"heartbeat_ns"`
	// ViewChangeTimeout is the minimum time before a backup suspects the primary. Each timeout is random, up to twice
	// as long.
	ViewChangeTimeout time.Duration `json:"view_change_timeout_ns"`
	// BatchEntriesMax and BatchBytesMax bound the entries of one message, and InFlightMax the messages in flight to a
	// backup.
	BatchEntriesMax int `json:"batch_entries_max"`
	BatchBytesMax   int `json:"batch_bytes_max"`
	InFlightMax     int `json:"in_flight_max"`
	// A checkpoint is written after this many operations or bytes.
	CheckpointEvery uint64 `json:"checkpoint_every"`
	CheckpointBytes int    `json:"checkpoint_bytes"`
	// Registers is the number of registers in the state machine.
	Registers int `json:"registers"`
}

// StandardTerms returns the defaults for fields that are 0.
func StandardTerms() Terms {
	return Terms{
		Heartbeat: 50 * time.Millisecond, ViewChangeTimeout: 300 * time.Millisecond,
		BatchEntriesMax: 512, BatchBytesMax: 1 << 20, InFlightMax: 16,
		CheckpointEvery: 1 << 16, CheckpointBytes: 64 << 20, Registers: 4096,
	}
}

// WithDefaults fills in fields that are zero.
func (t Terms) WithDefaults() Terms {
	standard := StandardTerms()
	t.Heartbeat = cmp.Or(t.Heartbeat, standard.Heartbeat)
	t.ViewChangeTimeout = cmp.Or(t.ViewChangeTimeout, standard.ViewChangeTimeout)
	t.BatchEntriesMax = cmp.Or(t.BatchEntriesMax, standard.BatchEntriesMax)
	t.BatchBytesMax = cmp.Or(t.BatchBytesMax, standard.BatchBytesMax)
	t.InFlightMax = cmp.Or(t.InFlightMax, standard.InFlightMax)
	t.CheckpointEvery = cmp.Or(t.CheckpointEvery, standard.CheckpointEvery)
	t.CheckpointBytes = cmp.Or(t.CheckpointBytes, standard.CheckpointBytes)
	t.Registers = cmp.Or(t.Registers, standard.Registers)
	return t
}

// String describes the terms in one sentence, for reports.
func (t Terms) String() string {
	return fmt.Sprintf("heartbeat %v, view change after %v to %v, at most %d entries and %d KiB in a message, %d messages in flight, "+
		"a checkpoint every %d operations or %d MiB", t.Heartbeat, t.ViewChangeTimeout, 2*t.ViewChangeTimeout, t.BatchEntriesMax,
		t.BatchBytesMax>>10, t.InFlightMax, t.CheckpointEvery, t.CheckpointBytes>>20)
}
