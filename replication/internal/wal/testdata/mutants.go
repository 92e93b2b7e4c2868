package wal

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules, also in the journal that the log has linked.
func (l *Log) SetOmitted(rules omit.Set) {
	l.archive.omitted = rules
	l.omitted = rules
	if l.journal.link != nil {
		l.journal.link.omitted = rules
	}
}

func (f *journalFile) omits(rule omit.Rule) bool { return f.omitted.Has(rule) }
func (a *archive) omits(rule omit.Rule) bool     { return a.omitted.Has(rule) }
func (l *Log) omits(rule omit.Rule) bool         { return l.omitted.Has(rule) }
