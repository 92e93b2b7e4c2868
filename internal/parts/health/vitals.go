package health

import "fmt"

// Millis is a duration in milliseconds, or a time in milliseconds since some origin.
type Millis int64

const second Millis = 1000

// The limits of a node's vitals.
const (
	// SlowLatency is the median latency from which a disk is slow, once that has lasted for SlowFor.
	SlowLatency = second / 10
	SlowFor     = 2 * second
	// StallMin is the least time for which an operation must be pending to count as stalled.
	StallMin = second
	// hungAfter is when a pending operation makes its node unhealthy, even if the others are no better.
	hungAfter = 5 * second
	// betterFactor is how many times faster a healthier disk is.
	betterFactor = 4
	// ContactInterval is the longest time between two requests of a node to the coordinator.
	ContactInterval = second
	// SteadyContact is the time within which all nodes find a new primary of the coordinator.
	SteadyContact = 2 * ContactInterval
)

// Disk describes the recent operations of a disk.
type Disk struct {
	// Pending is the age of the oldest operation in progress.
	Pending          Millis
	PendingOperation string
	// WriteLatency and ReadLatency are the median durations if the disk is slow, and otherwise 0.
	WriteLatency, ReadLatency Millis
	// Delay is the longest duration of a pending operation or a recent write, and ReadDelay the median of the last
	// reads. Other nodes compare their figures with these.
	Delay, ReadDelay Millis
}

// AddPending accounts for an operation that is in progress.
func (d *Disk) AddPending(operation string, age Millis) {
	if age > d.Pending {
		d.Pending, d.PendingOperation, d.Delay = age, operation, max(d.Delay, age)
	}
}

// Vitals are what a replica and its node know about themselves.
type Vitals struct {
	// Disk is that of the node. Its replicas share it, and the streams of their clients, so they are sick together.
	Disk Disk
	// StallAfter is when a pending operation is stalled: the larger of StallMin and the view-change timeouts.
	StallAfter Millis
	// Unanswered is for how long the coordinator's primary, at the address Coordinator, has answered none of the node's
	// requests.
	Unanswered  Millis
	Coordinator string
	// Reconnected is set if that primary has served the node for less than SteadyContact.
	Reconnected bool

	// Waited is the age of the replica's oldest unfinished commit or read, which may be the fault of other members.
	Waited Millis
	// Full is set if the replica's data cannot grow: the disk has no room, or the checkpoint that must free memory has
	// stalled.
	Full bool
}

// Suspicious reports whether other members may be better off, so that the node should ask them.
func (v *Vitals) Suspicious() bool {
	return v.stalled() || v.isStall(v.Waited) || v.slow() || v.cutOff() || v.Full
}

// isStall allows for a disk that is known to be slow, so that the cause does not alternate.
func (v *Vitals) isStall(age Millis) bool {
	return age >= v.StallAfter+betterFactor*v.Disk.WriteLatency
}

func (v *Vitals) stalled() bool { return v.isStall(v.Disk.Pending) || v.hung() }
func (v *Vitals) hung() bool    { return v.Disk.Pending >= hungAfter }
func (v *Vitals) slow() bool    { return v.Disk.WriteLatency > 0 || v.Disk.ReadLatency > 0 }
func (v *Vitals) cutOff() bool  { return v.Unanswered >= v.StallAfter }

// describe returns the problem of a replica with these vitals.
func (v *Vitals) describe(cause Cause) string {
	switch {
	case cause == DiskStalled && v.stalled():
		return fmt.Sprintf("has a disk that does not respond: %s has been pending for %d s", v.Disk.PendingOperation, v.Disk.Pending/second)
	case cause == DiskStalled:
		return fmt.Sprintf("has a disk that does not respond: a request has been pending for %d s", v.Waited/second)
	case cause == DiskSlow && v.Disk.WriteLatency > 0:
		return fmt.Sprintf("has a slow disk: a write of the log takes %d ms", v.Disk.WriteLatency)
	case cause == DiskSlow:
		return fmt.Sprintf("has a slow disk: a read of a data file takes %d ms", v.Disk.ReadLatency)
	case cause == CutOff:
		where := ""
		if v.Coordinator != "" {
			where = " at " + v.Coordinator
		}
		return fmt.Sprintf("cannot reach the coordinator%s, although other nodes can: no response for %d s",
			where, v.Unanswered/second)
	default:
		return ""
	}
}
