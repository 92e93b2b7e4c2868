package waitqueue

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/txn"
)

// scanAndWrite returns a commit that has scanned from "a" up to a key, and writes that key.
func scanAndWrite(key string) *txn.Transaction {
	commit := commitOf("w:" + key)
	commit.Ranges = []txn.RangeEntry{{Range: txn.Range{From: "a", To: txn.Successor(key)}}}
	return commit
}

// retryInRange rejects a commit of scanAndWrite, and makes its retry expect to write in the range.
func (s stage) retryInRange(n int, run Run, key string) *Reservation {
	r := s.Open(ownerOf(n), start(), timeout)
	s.Describe(r, run)
	s.Declare(r, scanAndWrite(key))
	s.EndRun(r)
	s.ExpectRangeWrites(r, []string{key})
	return r
}

func newRangeStage() stage { return stage{New(Limits{Bytes: 1 << 20, Hold: 100 * timeout})} }

func TestRangeWritersWaitForTheirPredecessor(t *testing.T) {
	s := newRangeStage()
	optimistic := Run{Optimistic: true}
	first := s.retryInRange(1, optimistic, "d")
	second := s.retryInRange(2, optimistic, "c")
	third := s.retryInRange(3, optimistic, "b")
	assert.False(t, s.TakeRetryTurn(first).Found())
	assert.Same(t, first, s.TakeRetryTurn(second).Reservation)
	assert.Same(t, second, s.TakeRetryTurn(third).Reservation)
	s.ReleaseAll()
	assert.Zero(t, s.Stats().Bytes)
}

func TestRangeWritesNeedAReservedRange(t *testing.T) {
	s := newRangeStage()
	r := s.retryInRange(1, Run{}, "b")
	s.ExpectRangeWrites(r, []string{"", "z"})
	assert.False(t, r.ExpectsRangeWrites())
}

func TestOnlyAStrictScannerWaitsForARangeWriter(t *testing.T) {
	for _, isStrict := range []bool{false, true} {
		s := newRangeStage()
		s.retryInRange(1, Run{}, "d")
		scanner := s.Open(ownerOf(2), start(), timeout)
		s.Describe(scanner, Run{KeepsTurn: isStrict})
		s.AddRange(scanner, txn.Range{From: "a", To: "b"})
		assert.Equal(t, isStrict, s.TakeRetryTurn(scanner).Found())
	}
}

func TestARangeWriterBlocksOnlyCommitsThatScanTheirKey(t *testing.T) {
	s := newRangeStage()
	s.retryInRange(1, Run{Optimistic: true}, "d")
	blocker := s.CommitBlocker(ownerOf(2), scanAndWrite("b"))
	assert.True(t, blocker.Found() && s.WouldOverwrite(blocker, scanAndWrite("b")))
	assert.False(t, s.CommitBlocker(ownerOf(2), commitOf("w:b")).Found())
}

func TestARetryStartsDuringAShortTurnAtItsOnlyShard(t *testing.T) {
	page := txn.Range{From: "a", To: "e"}
	next := Run{Optimistic: true, LastWait: true}
	for name, test := range map[string]struct {
		first, second Run
		starts        bool
	}{
		"short turn":     {Run{LastWait: true, IsShort: true}, next, true},
		"long turn":      {Run{LastWait: true}, next, false},
		"several shards": {Run{LastWait: true, IsShort: true}, Run{Optimistic: true}, false},
		"strict call":    {Run{LastWait: true, IsShort: true}, Run{LastWait: true}, false},
	} {
		s := newRangeStage()
		first := s.retryInRange(1, test.first, "b")
		second := s.retryInRange(2, test.second, "c")
		assert.True(t, s.TakeRetryTurn(second).Found(), name)
		s.AddRange(first, page)
		assert.False(t, s.TakeScanTurn(first, page).Found(), name)
		assert.Equal(t, test.starts, !s.TakeRetryTurn(second).Found(), name)
		s.AddRange(second, page)
		assert.Equal(t, test.second.LastWait, s.TakeScanTurn(second, page).Found(), name)
	}
}

func TestAWrongGuessEndsTheTurnsAtARange(t *testing.T) {
	for name, end := range map[string]func(stage, *Reservation){
		"no commit": func(s stage, r *Reservation) { s.Leave(r, Run{WroteNothing: true}) },
		"no scan":   func(s stage, r *Reservation) { s.Declare(r, commitOf("w:z")) },
		"no write": func(s stage, r *Reservation) {
			s.Describe(r, Run{WroteElsewhere: true})
			s.Declare(r, &txn.Transaction{Ranges: scanAndWrite("b").Ranges})
		},
	} {
		s := newRangeStage()
		first := s.retryInRange(1, Run{}, "b")
		second := s.retryInRange(2, Run{}, "c")
		strict := s.retryInRange(3, Run{KeepsTurn: true}, "d")
		s.TakeRetryTurn(second)
		s.TakeRetryTurn(strict)
		end(s, first)
		assert.False(t, second.ExpectsRangeWrites(), name)
		assert.True(t, strict.ExpectsRangeWrites(), name)
	}
}
