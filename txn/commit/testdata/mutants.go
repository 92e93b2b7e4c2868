package commit

import (
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/txn"
)

func (m *Machine) omits(rule omit.Rule) bool { return m.options.omitted.Has(rule) }

// anyRejected reports whether a participant needs a fence before its vote is known.
func (m *Machine) anyRejected() bool {
	for i := range m.participants {
		if m.participants[i].vote == voteUnknown && m.participants[i].mustFence {
			return true
		}
	}
	return false
}

// namedShards returns the participants that the PrepareTxn of part i names.
func (m *Machine) namedShards(i int) []txn.ShardID {
	if m.omits(RuleAllParticipants) {
		return m.shards[i : i+1]
	}
	return m.shards
}

type ruleSet = omit.Set

func (o *Options) SetOmitted(rules omit.Set) { o.omitted = rules }
