package repair

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// This model has the terms that the other one omits. It visits all combinations of a damaged checkpoint, the log beside
// it, and the log of another member, each of which is a prefix of the log of any leader.

const modelTerms = 3

// termLog has the term of each operation.
type termLog []uint64

func (l termLog) termOf(op uint64) uint64 { return l[op-1] }

// shared returns the length of the prefix that two logs share.
func (l termLog) shared(other termLog) (n uint64) {
	for n < uint64(min(len(l), len(other))) && l[n] == other[n] {
		n++
	}
	return n
}

func (l termLog) termEnds(base uint64) (ends []Position) {
	for op := base + 1; op <= uint64(len(l)); op++ {
		if op == uint64(len(l)) || l.termOf(op+1) != l.termOf(op) {
			ends = append(ends, Position{Op: op, Term: l.termOf(op)})
		}
	}
	return ends
}

// histories returns the sets of logs that can exist together. The leader of each term appends to any earlier log.
func histories(term uint64) (all [][]termLog) {
	if term == 0 {
		return [][]termLog{{nil}}
	}
	for _, logs := range histories(term - 1) {
		for _, log := range logs {
			for grown := logs; len(log) <= modelOps; {
				log = append(slices.Clone(log), term)
				grown = append(slices.Clone(grown), log)
				all = append(all, grown)
			}
		}
	}
	return all
}

// checkRequests requires that a member learns only what is committed. If the damaged replica's log has the checkpoint's
// entries, the member must learn all of them that are in both logs.
func checkRequests(checkpoint, log, member termLog, omitted omit.Set) error {
	op := uint64(len(checkpoint))
	for base := range min(op, uint64(len(log))) + 1 {
		damage := &Error{Checkpoint: op, Term: checkpoint.termOf(op), LogBase: base, LogEnd: uint64(len(log))}
		damage.TermEnds = log.termEnds(base)
		omitted.Apply(damage)
		learned, committed := learn(damage, 0, uint64(len(member)), member.termOf), member.shared(checkpoint)
		if learned > committed || learned < committed && committed > base && log.shared(checkpoint) == op {
			return fmt.Errorf("%v learns %d from %v and log %v above %d", member, learned, checkpoint, log, base)
		}
	}
	return nil
}

func exploreTerms(omitted omit.Set) error {
	for _, logs := range histories(modelTerms) {
		for _, checkpoint := range logs[1:] {
			for _, log := range logs {
				for _, member := range logs {
					if err := checkRequests(checkpoint, log, member, omitted); err != nil {
						return err
					}
				}
			}
		}
	}
	return nil
}

func TestRequestsTellWhatIsCommitted(t *testing.T) { require.NoError(t, exploreTerms("")) }
