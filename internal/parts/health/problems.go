package health

import (
	"slices"
	"strings"
)

// Cause classifies the problem of a replica. It travels between nodes, and that of a sickness is a label of a metric.
type Cause string

// The causes. A healthy replica has none, and a later release may add some.
const (
	// These are sicknesses of the node's disk or network. DiskStalled keeps the replica out of every quorum.
	DiskStalled Cause = "disk_stalled"
	DiskSlow    Cause = "disk_slow"
	CutOff      Cause = "coordinator_unreachable"
	// DiskFailing: it has stopped after an I/O error, and restarts by itself.
	DiskFailing Cause = "disk_failing"
	// DiskFull: it still accepts operations on a full disk.
	DiskFull Cause = "disk_full"
	// CheckpointDamaged: it waits for the checkpoint of another replica.
	CheckpointDamaged Cause = "checkpoint_damaged"
	// PrimaryUnheard: it is a backup that hears no primary.
	PrimaryUnheard Cause = "primary_unheard"
	// These are contradictions. LogConflict: it has stopped because another log contradicts what it has committed.
	// Outvoted: it was stopped because a majority contradicts it.
	LogConflict Cause = "log_conflict"
	Outvoted    Cause = "outvoted"
	// Other is any problem without a cause of its own.
	Other Cause = "other"
)

// IsSickness reports whether the cause is in the node's disk or network. The problem can then follow the name of the
// node too, and the replica keeps its data.
func (c Cause) IsSickness() bool { return c == DiskStalled || c == DiskSlow || c == CutOff }

// AwaitsDisk begins the failure of DiskFailing, and AwaitsCheckpoint the reason of CheckpointDamaged.
const (
	AwaitsDisk       = "waiting for its disk to work"
	AwaitsCheckpoint = "its checkpoint is damaged"
)

// CheckpointRemedy is the advice if too many replicas have a damaged checkpoint.
const CheckpointRemedy = `keep all directories, start any replica that is down, and see "A damaged disk" in ` +
	"docs/operate/FAILURES.md"

// Sicknesses collects those of a node from the problems of its replicas.
type Sicknesses struct {
	causes   []Cause
	problems []string
}

// Add adds a problem, unless it is no sickness or its cause is already known.
func (s *Sicknesses) Add(cause Cause, problem string) {
	if cause.IsSickness() && !slices.Contains(s.causes, cause) {
		s.causes, s.problems = append(s.causes, cause), append(s.problems, problem)
	}
}

// String returns the rest of a sentence that begins with the node's name, or "".
func (s *Sicknesses) String() string { return strings.Join(s.problems, "; it also ") }
