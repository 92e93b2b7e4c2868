package storage

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (d *Disk) SetOmitted(rules omit.Set) { d.omitted = rules }

func (d *Disk) omits(rule omit.Rule) bool      { return d.omitted.Has(rule) }
func (f *chunkFile) omits(rule omit.Rule) bool { return f.disk.omits(rule) }
