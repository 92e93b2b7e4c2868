package raft

import (
	"maps"
	"slices"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/omit"
)

type ruleSet = omit.Set

// SetOmitted disables rules.
func (s *Storage) SetOmitted(rules omit.Set) { s.omitted = rules }

func (g *guard) omits(rule omit.Rule) bool { return g.stores.omitted.Has(rule) }

func (rpcs *rpc) omits(rule omit.Rule) bool { return rpcs.options.Storage.omitted.Has(rule) }

// SetOmitted disables rules.
func (w *walStore) SetOmitted(rules omit.Set) { w.omitted = rules }

func (w *walStore) omits(rule omit.Rule) bool { return w.omitted.Has(rule) }

// SetOmitted disables rules.
func (k *fileBackend) SetOmitted(rules omit.Set) { k.omitted = rules }

func (w *snapshotWriter) omits(rule omit.Rule) bool { return w.backend.omitted.Has(rule) }

// SetOmitted disables rules.
func (s *leaseState) SetOmitted(rules omit.Set) { s.omitted = rules }

// SetOmitted disables rules.
func (r *readQuorum) SetOmitted(rules omit.Set) { r.omitted = rules }

func (s *leaseState) omits(rule omit.Rule) bool { return s.omitted.Has(rule) }

func (l *leases) omits(rule omit.Rule) bool { return l.state.omits(rule) }

// counted returns the servers whose grants count.
func (s *leaseState) counted(self hraft.ServerID, voters []hraft.ServerID) []hraft.ServerID {
	if s.omits(RuleLeaseVoters) {
		return append(slices.Collect(maps.Keys(s.grants)), self)
	}
	return voters
}

func (r *Replica) omits(rule omit.Rule) bool { return r.options.Storage.omitted.Has(rule) }

func (r *readRounds) omits(rule omit.Rule) bool { return r.rpc.omits(rule) }
