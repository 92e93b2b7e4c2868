package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/viewline/viewline/internal/server/datadir"
	"github.com/viewline/viewline/internal/server/provision"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A directory that was copied has the identity of its original, and cannot be told from one that was moved, except
// while both run. A process that is seen beside the registered one has missed what that one has acknowledged, so it
// must never take its place. It finds out by probing the original, or from the coordinator (plan.Planner.Heartbeat).

// copyFile marks a node's directory as a copy. It holds the evidence, for the operator.
const copyFile = "COPY"

func (s *Standalone) copyError(evidence string) error {
	return refusalError(fmt.Sprintf("%s is a copy of another node's directory: %s; to join as a new node, start with "+
		"an empty directory", s.options.Directory, evidence))
}

// markAsCopy keeps the directory from ever starting again, and returns the error with which the node stops.
func (s *Standalone) markAsCopy(evidence string) error {
	err := datadir.WriteFile(filepath.Join(s.options.Directory, copyFile), []byte(evidence+"\n"))
	return errors.Join(s.copyError(evidence), err)
}

// refuseCopy returns an error if the directory was or is seen beside its original. No replica is open yet.
func (s *Standalone) refuseCopy(ctx context.Context, record *provision.Record) error {
	if datadir.Exists(s.options.Directory, copyFile) {
		return s.copyError("it has run beside the original, as its file " + copyFile + " says")
	}
	if record.Address != s.Address && s.runsElsewhere(ctx, record, record.Address, 0) {
		return s.markAsCopy(runningAt(record, record.Address))
	}
	return nil
}

// runsElsewhere reports whether a process other than own responds as the node of a record. address may be "".
func (s *Standalone) runsElsewhere(ctx context.Context, record *provision.Record, address string, own uint64) bool {
	if address == "" {
		return false
	}
	response, err := s.probe(ctx, address, &pb.ProbeRequest{})
	return err == nil && response.GetNode() == uint64(record.ID()) && response.GetProcess() != own
}

func runningAt(record *provision.Record, address string) string {
	return fmt.Sprintf("node %s is running at %s", record.Node, address)
}

// watchForOriginal stops the node if its original responds at the address that it advertises or, until it is
// registered, at the address that it had before.
func (a *agent) watchForOriginal(ctx context.Context) {
	s, record := a.store, a.currentRecord()
	if s.runsElsewhere(ctx, record, s.Address, a.node.processID) {
		a.node.end(s.markAsCopy(runningAt(record, s.Address)))
		return
	}
	isRegistered := func() bool { return a.mode.Load() != 0 }
	for ; record.Address != s.Address && !isRegistered() && ctx.Err() == nil; sleep(ctx, heartbeatInterval) {
		if s.runsElsewhere(ctx, record, record.Address, a.node.processID) && !isRegistered() {
			a.node.end(s.markAsCopy(runningAt(record, record.Address)))
			return
		}
	}
}

// recordAddress records the address at which the coordinator has registered the node.
func (a *agent) recordAddress() error {
	if a.currentRecord().Address == a.store.Address {
		return nil
	}
	return a.changeRecord(func(record *provision.Record) *provision.Record {
		next := *record
		next.Address = a.store.Address
		return &next
	})
}
