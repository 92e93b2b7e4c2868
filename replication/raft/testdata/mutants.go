package raft

import "github.com/viewline/viewline/internal/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (k *fileBackend) SetOmitted(rules omit.Set) { k.omitted = rules }

func (w *snapshotWriter) omits(rule omit.Rule) bool { return w.backend.omitted.Has(rule) }
