// Package rig is the interface through which bench/peers uses the harness of internal/measure/backends. It adds a
// backend whose library the main module must not depend on, and makes single runs. backends.NewRig implements it.
package rig

import (
	"context"
	"io"
	"time"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

// Rig measures backends with sync durability. Each call starts new groups, and checks their replicas' final states.
type Rig interface {
	// Serve is backends.Serve with the added backend.
	Serve(in io.Reader, out io.Writer) error
	// Probe traces a backend's fsyncs, and describes them. It fails unless a majority syncs each operation.
	Probe(ctx context.Context, backend string) (string, error)
	// Throughput measures three replicas under a load of 128-byte values.
	Throughput(ctx context.Context, backend string, load Load) (Figures, error)
	// Failover kills the primaries of several lightly loaded groups at about the same time.
	Failover(ctx context.Context, backend string, failure Failure, groups int) ([]Figures, error)
}

// Config describes a Rig.
type Config struct {
	// Command starts a program that calls Rig.Serve.
	Command []string
	Terms   Terms
	// Backend is the name of the added backend, and Open creates one of its replicas.
	Backend string
	Open    func(Replica) (Subject, error)
}

// Terms has the fields and defaults of backends.Terms.
type Terms struct {
	Heartbeat, ViewChangeTimeout                time.Duration
	BatchEntriesMax, BatchBytesMax, InFlightMax int
	CheckpointEvery                             uint64
	CheckpointBytes, Registers                  int
}

// Replica has the arguments for creating a replica.
type Replica struct {
	Self      replication.ReplicaID
	Members   []replication.ReplicaID
	Transport *transport.Group
	Directory string // empty
	Terms     Terms
	Machine   replication.StateMachine
}

// Subject is the part of a replication.Replicator that the harness uses. Submit may block until it has called done.
type Subject interface {
	Submit(view replication.ViewNumber, operation []byte, done func(replication.Result))
	Events() <-chan replication.Event
	Status() replication.Status
	Close() error
}

// Load describes a throughput run.
type Load struct {
	Proposers        int
	Warmup, Duration time.Duration
}

// Failure describes the group whose primary is killed. The successor is the replica with the next id, which VR makes
// the next primary. For Raft it is a follower like any other.
type Failure struct {
	Replicas      int
	RoundTrip     time.Duration // added between any two replicas
	KillSuccessor bool
	LagBytes      int // of values that the successor has missed
}

// Figures are the results of a run, by name.
type Figures map[string]float64

// The figures of Rig.Failover. Those of Rig.Throughput are named as in `viewline bench replication --report`.
const (
	// FailoverTime runs from the kill to the next acknowledged operation.
	FailoverTime = "failover ms"
	// ElectionTime is the part of it after the first timeout. It is absent with a lagging successor, which has timed
	// out before the kill.
	ElectionTime = "election ms"
	// Elections is by how much the view or term has grown.
	Elections = "elections"
	// Fetched is what the new primary has received since the kill.
	Fetched = "MiB fetched"
)
