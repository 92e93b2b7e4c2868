package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A directory that was copied has the identity of its original, and cannot be told from one that was moved, except
// while both run. A process that is seen beside the registered one has missed what that one has acknowledged, so it
// must never take its place. It finds out by probing the original, or from the coordinator (plan.Planner.Heartbeat).
// The same holds for the directory that a move has left behind, which its roster.AddressHistory reveals.

// copyFile marks a node's directory as a copy. It holds the evidence, for the operator.
const copyFile = "COPY"

// ownProbeInterval is the time between the probes of a node that has not reached itself at its address yet.
const ownProbeInterval = 5 * time.Second

func (s *Store) copyError(evidence string) error {
	return refusalError(fmt.Sprintf("%s is a copy of another node's directory: %s; to join as a new node, start with "+
		"an empty directory", s.options.Directory, evidence))
}

// markAsCopy keeps the directory from ever starting again, and returns the error with which the node stops.
func (s *Store) markAsCopy(evidence string) error {
	err := datadir.WriteFile(filepath.Join(s.options.Directory, copyFile), []byte(evidence+"\n"))
	return errors.Join(s.copyError(evidence), err)
}

// refuseCopy returns an error if the directory was or is seen beside its original. No replica is open yet.
func (s *Store) refuseCopy(ctx context.Context, record *provision.Record) error {
	if datadir.Exists(s.options.Directory, copyFile) {
		return s.copyError("another directory has taken its place, as its file " + copyFile + " says")
	}
	dialer := s.newProbeDialer()
	if record.Address != s.Address && s.processAt(ctx, dialer, record, record.Address) != 0 {
		return s.markAsCopy(runningAt(record, record.Address))
	}
	// Peers cannot tell such a copy from its original, so it must not send anything. This node does not respond yet.
	if s.Address != s.options.Listen && s.options.Advertise != "" && s.processAt(ctx, dialer, record, s.Address) != 0 {
		return s.markAsCopy(runningAt(record, s.Address))
	}
	return nil
}

// processAt returns the process that responds at an address as the node of a record, or 0. address may be "".
func (s *Store) processAt(ctx context.Context, d *probeDialer, record *provision.Record, address string) uint64 {
	if address == "" {
		return 0
	}
	response, err := s.probe(ctx, d, address, &pb.ProbeRequest{})
	if err != nil || response.GetNode() != uint64(record.ID()) {
		return 0
	}
	return response.GetProcess()
}

func runningAt(record *provision.Record, address string) string {
	return fmt.Sprintf("node %s is running at %s", record.Node, address)
}

// watchOwnAddress stops the node if another process has the address that it advertises. It returns once the node has
// reached itself there, so that the owner of an address is never the one to give way.
func (a *agent) watchOwnAddress(ctx context.Context) {
	s, record, dialer := a.store, a.currentRecord(), a.store.newProbeDialer()
	isAdvertised := func(l *pb.ReplicaLocation) bool { return l.GetAddress() == s.Address }
	for ; ctx.Err() == nil; env.Pause(ctx, ownProbeInterval) {
		switch response, err := s.probe(ctx, dialer, s.Address, &pb.ProbeRequest{}); {
		case err != nil:
		case response.GetProcess() == a.node.processID:
			return
		case response.GetNode() == uint64(record.ID()):
			a.node.end(s.markAsCopy(runningAt(record, s.Address)))
			return
		case slices.ContainsFunc(response.GetLocations(), isAdvertised): // otherwise a host name may merely be stale
			a.node.end(refusalError("another node is running at " + s.Address + ": correct --advertise"))
			return
		}
	}
}

// watchFormerAddress stops the node if its original responds at the former address before the new one is registered.
func (a *agent) watchFormerAddress(ctx context.Context) {
	s, record, dialer := a.store, a.currentRecord(), a.store.newProbeDialer()
	isRegistered := func() bool { return a.mode.Load() != 0 }
	for ; record.Address != s.Address && !isRegistered() && ctx.Err() == nil; env.Pause(ctx, heartbeatInterval) {
		process := s.processAt(ctx, dialer, record, record.Address)
		if process != 0 && process != a.node.processID && !isRegistered() {
			a.node.end(s.markAsCopy(runningAt(record, record.Address)))
			return
		}
	}
}

// recordStart adds the node's address to the history of its directory. isNew is set if the node has not run before.
func (s *Store) recordStart(record *provision.Record, isNew bool) error {
	if len(record.History.Possible) == 0 && record.Address != "" { // an earlier release has written the record
		record.History = record.History.Start(record.Address)
	}
	next := record.History.Start(s.Address)
	switch {
	case isNew: // it is written with the rest of the record
		record.History = next
	case len(record.History.Possible) > 0 && !next.Equal(record.History):
		record.History = next
		return record.Write(s.options.Directory)
	}
	return nil
}

// recordAddress records the address at which a roster of some version has the node.
func (a *agent) recordAddress(version uint64) error {
	current, address := a.currentRecord(), a.store.Address
	history := current.History.Confirm(address, version)
	if current.Address == address && history.Equal(current.History) {
		return nil
	}
	return a.changeRecord(func(record *provision.Record) *provision.Record {
		next := *record
		next.Address, next.History = address, history
		return &next
	})
}

// pastAddresses returns the addresses at which a directory has been started, or none if that is unknown. Its replicas
// may be older than its history.
func (n *RunningNode) pastAddresses(record *provision.Record) []string {
	if len(record.History.Possible) == 0 {
		return nil
	}
	addresses := slices.Concat(record.History.Former, record.History.Possible,
		wire.Each(n.ownMoves(), (*pb.AddressChange).GetFrom))
	for _, r := range n.local() {
		addresses = append(addresses, r.config.Address())
	}
	return slices.Compact(slices.Sorted(slices.Values(addresses)))
}

// isLeftBehind reports whether a group knows a replica of a probed node at an address where its directory has never
// run. That directory must not complete a majority while there is no coordinator to refuse it.
func (n *RunningNode) isLeftBehind(response *pb.ProbeResponse) bool {
	past := response.GetAddresses()
	return len(past) > 0 && slices.ContainsFunc(response.GetLocations(), func(l *pb.ReplicaLocation) bool {
		stored := n.storedAddress(l.GetGroup(), l.GetReplica())
		return stored != "" && !slices.Contains(past, stored)
	})
}
