package history

import (
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/txn"
)

// ruleSet names the type of added fields in files that do not import omit.
type ruleSet = omit.Set

func (s *State) omits(rule omit.Rule) bool           { return s.options.omitted.Has(rule) }
func (p *Primary) omits(rule omit.Rule) bool         { return p.options.omitted.Has(rule) }
func (c *conflictFinder) omits(rule omit.Rule) bool  { return c.state.omits(rule) }
func (c *changeCollector) omits(rule omit.Rule) bool { return c.state.omits(rule) }
func (s *versionStore) omits(rule omit.Rule) bool    { return s.omit.Has(rule) }
func (t *recordTable) omits(rule omit.Rule) bool     { return t.omit.Has(rule) }

func (s versionStore) omitting(rules omit.Set) versionStore {
	s.omit = rules
	return s
}

func (t recordTable) omitting(rules omit.Set) recordTable {
	t.omit = rules
	return t
}

// ignoredID is the transaction whose prepared attempt is no conflict. No transaction has the zero id.
func (c *conflictFinder) ignoredID() txn.TxnID {
	if c.omits(RuleRemoveOlderAttempt) {
		return txn.TxnID{}
	}
	return c.txn.ID
}

func (w versionWriter) omits(rule omit.Rule) bool { return w.source.omits(rule) }
func (l *fileLoader) omits(rule omit.Rule) bool   { return l.state.omits(rule) }
func (e *exporter) omits(rule omit.Rule) bool     { return e.state.omits(rule) }
func (b *base) omits(rule omit.Rule) bool         { return b != nil && b.omit.Has(rule) }

func (o *Options) SetOmitted(rules omit.Set) { o.omitted = rules.In("history") }

func (p *PrimaryOptions) SetOmitted(rules omit.Set) { p.omitted = rules.In("history") }

func (o *Options) Omitted() omit.Set { return o.omitted }
