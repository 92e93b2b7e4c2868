package lineage

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// modelShard has one write for each resolved timestamp, from 1 on. Copies share memory, so slices are never modified.
type modelShard struct {
	writes  []uint64
	lineage Lineage
	terms   uint64 // that have begun in this history, like a view number
}

func (s *modelShard) resolved() txn.Timestamp { return txn.Timestamp(len(s.writes)) }

func (s *modelShard) beginTerm(id uint64) {
	s.terms++
	s.lineage = s.lineage.End(s.resolved()).With(Span{Term: id, After: s.resolved(), UpTo: Open})
}

// observation is what a backup records of a shard.
type observation struct {
	writes, terms []uint64
}

// playLosses interleaves writes, failovers, moves to an empty shard and returns to any earlier state. It compares every
// state with every earlier backup. It counts the losses that the terms miss, and the changes of terms without a loss.
func playLosses(random *rand.Rand, newID func(*modelShard) uint64) (missed, falseAlarms int) {
	var (
		shard   modelShard
		copies  []modelShard
		backups []observation
	)
	shard.beginTerm(newID(&shard))
	for range 40 {
		copies = append(copies, shard)
		switch random.IntN(8) {
		case 0:
			shard.beginTerm(newID(&shard))
		case 1:
			shard.lineage = Lineage{}.With(shard.lineage.Between(0, shard.resolved())...)
			shard.beginTerm(newID(&shard))
		case 2:
			shard = copies[random.IntN(len(copies))]
			shard.beginTerm(newID(&shard))
		default:
			shard.writes = append(slices.Clip(shard.writes), random.Uint64())
			backups = append(backups, observation{shard.writes, shard.lineage.At(shard.resolved())})
		}
		for _, backup := range backups {
			if at := len(backup.writes); at <= len(shard.writes) {
				sameWrites := slices.Equal(backup.writes, shard.writes[:at])
				switch sameTerms := slices.Equal(backup.terms, shard.lineage.At(txn.Timestamp(at))); {
				case sameTerms && !sameWrites:
					missed++
				case sameWrites && !sameTerms:
					falseAlarms++
				}
			}
		}
	}
	return missed, falseAlarms
}

func TestTermsChangeExactlyIfWritesAreLost(t *testing.T) {
	missedByViews := 0
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		missed, falseAlarms := playLosses(random, func(*modelShard) uint64 { return random.Uint64() })
		require.Zero(t, missed, "seed %d", seed)
		require.Zero(t, falseAlarms, "seed %d", seed)
		missed, _ = playLosses(random, func(s *modelShard) uint64 { return s.terms + 1 })
		missedByViews += missed
	}
	require.Positive(t, missedByViews, "view numbers repeat, so they cannot serve as IDs")
}
