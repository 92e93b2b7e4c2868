package server

import (
	"os"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/shardserver"
)

func newMutantShard(options shardserver.Options) (*shardserver.Server, error) {
	return shardserver.New(omit.In(omit.Set(os.Getenv("VIEWLINE_TEST_OMIT_HISTORY")), options))
}

type ruleSet = omit.Set

// SetOmitted disables rules.
func (o *NodeOptions) SetOmitted(rules omit.Set) { o.omitted = rules }

func (r *localReplica) omits(rule omit.Rule) bool { return r.options.omitted.Has(rule) }

func (s *Store) omits(rule omit.Rule) bool { return s.options.Node.omitted.Has(rule) }
