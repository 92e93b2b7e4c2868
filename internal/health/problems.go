package health

import (
	"slices"
	"strings"
)

// A problem travels between nodes only as text, so these beginnings are part of the protocol.
const (
	hungPrefix    = "has a disk that does not respond"
	slowPrefix    = "has a slow disk"
	cutOffPrefix  = "cannot reach the coordinator"
	unheardPrefix = "has not heard from its primary"
)

// sicknessKind returns the beginning of a problem that is a sickness, and otherwise "".
func sicknessKind(problem string) string {
	for _, prefix := range []string{hungPrefix, slowPrefix, cutOffPrefix} {
		if strings.HasPrefix(problem, prefix) {
			return prefix
		}
	}
	return ""
}

// IsSickness reports whether the problem of a replica is one of its node's disk or network. It can follow the name of
// the node too, and the replica keeps its data.
func IsSickness(problem string) bool { return sicknessKind(problem) != "" }

// IsHung reports whether a problem is a sickness that keeps the replica out of every quorum.
func IsHung(problem string) bool { return sicknessKind(problem) == hungPrefix }

// AwaitsDisk begins the failure of a replica that has stopped after an I/O error, and restarts by itself.
const AwaitsDisk = "waiting for its disk to work"

// IsAwaitingDisk reports whether a failure, or the problem that quotes it, is an AwaitsDisk.
func IsAwaitingDisk(text string) bool { return strings.Contains(text, AwaitsDisk) }

// AwaitsCheckpoint begins the reason of a replica that waits for another's checkpoint, and CheckpointRemedy is the
// advice if too many replicas do.
const (
	AwaitsCheckpoint = "its checkpoint is damaged"
	CheckpointRemedy = `keep all directories, start any replica that is down, and see "A damaged disk" in ` +
		"docs/operate/FAILURES.md"
)

// IsAwaitingCheckpoint reports whether a reason, or the problem that quotes it, is an AwaitsCheckpoint.
func IsAwaitingCheckpoint(text string) bool { return strings.Contains(text, AwaitsCheckpoint) }

// IsUnheard reports whether a problem is that of a backup which hears no primary.
func IsUnheard(problem string) bool { return strings.HasPrefix(problem, unheardPrefix) }

// AddSickness adds the problem of a replica to the sicknesses of its node, unless it is none, or only its figures
// differ from one in the list.
func AddSickness(sicknesses []string, problem string) []string {
	kind := sicknessKind(problem)
	if kind == "" || slices.ContainsFunc(sicknesses, func(known string) bool { return sicknessKind(known) == kind }) {
		return sicknesses
	}
	return append(sicknesses, problem)
}
