package waitqueue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// stage is a table whose transactions are named by their priority.
type stage struct{ *Table }

// read reserves keys, and reports whether the transaction has its turn. It writes the keys in upper case.
func (s stage) read(n int, run Run, accesses string) bool {
	r, keys := s.Open(ownerOf(n), start(), timeout), strings.Fields(strings.ToLower(accesses))
	s.Describe(r, run)
	for i, access := range strings.Fields(accesses) {
		s.AddExpected(r, keys[i], access != keys[i])
	}
	return !s.TakeTurn(r, keys).Found()
}

func (s stage) intend(n int, key string) bool {
	r := s.Open(ownerOf(n), start(), timeout)
	s.AddWriteIntent(r, key)
	return !s.TakeTurn(r, []string{key}).Found()
}

// mayCommit reports whether a blind write of a key goes ahead, and otherwise makes it wait.
func (s stage) mayCommit(n int, key string) bool {
	blocker := s.CommitBlocker(ownerOf(n), commitOf("w:"+key))
	if blocker.Found() {
		s.Wait(uint64(n), s.Get(ownerOf(n).ID), blocker, start())
	}
	return !blocker.Found()
}

// queueAtA gives 1 the key a, and makes 2 wait for it. 3 waits there too, and has reserved the idle key b.
func (s stage) queueAtA() stage {
	s.read(1, Run{}, "A")
	s.read(2, Run{}, "A")
	s.read(3, Run{}, "A B")
	return s
}

func TestExceptionsToTheOrderOfAge(t *testing.T) {
	last, optimistic := Run{LastWait: true}, Run{Optimistic: true}
	for _, scenario := range []struct {
		name  string
		rule  omit.Rule
		holds func(stage) bool
	}{
		{"a commit uses an idle key", "waitqueue.RuleCommitIgnoresUnused", func(s stage) bool { return s.queueAtA().mayCommit(4, "b") }},
		{"a read uses an idle key", "waitqueue.RuleLastWaitPasses", func(s stage) bool { return s.queueAtA().read(4, last, "B") }},
		{"a read of two shards waits", "waitqueue.RuleOnlyLastWaitPasses", func(s stage) bool { return !s.queueAtA().read(4, Run{}, "B") }},
		{"a writer ignores a reader", "waitqueue.RuleOptimisticBlocksNobody", func(s stage) bool {
			return s.read(1, optimistic, "a") && s.read(2, Run{}, "A") && s.mayCommit(2, "a")
		}},
		{"an intent waits for a reader", "waitqueue.RuleIntentAwaitsReaders", func(s stage) bool {
			return s.read(1, optimistic, "a") && !s.intend(2, "a")
		}},
		{"a free key goes to its oldest waiter", "waitqueue.RuleSameKeyKeepsOrder", func(s stage) bool {
			s.queueAtA().read(4, last, "C")
			s.read(5, last, "C B")
			s.Release(s.Get(ownerOf(4).ID))
			return !s.read(6, last, "C")
		}},
		{"the next transaction collects its keys", "waitqueue.RuleNextIsNotPassed", func(s stage) bool {
			return s.read(1, last, "A") && !s.read(2, last, "A B") && !s.read(3, last, "B")
		}},
		{"a run that has passed can commit", "waitqueue.RuleAwaitYoungerWriter", func(s stage) bool {
			s.queueAtA().read(4, last, "B")
			s.Release(s.Get(ownerOf(1).ID))
			s.Release(s.Get(ownerOf(2).ID))
			s.read(3, Run{}, "A B")
			return s.mayCommit(4, "b")
		}},
		{"two transactions do not wait for each other", "waitqueue.RuleBlockedIsNotAwaited", func(s stage) bool {
			return s.read(1, last, "A") && s.read(2, last, "B") && !s.mayCommit(2, "a") && s.read(1, last, "B")
		}},
		{"a turn can read a snapshot", "waitqueue.RuleSnapshotPassesBlocked", func(s stage) bool {
			s.read(1, Run{}, "A")
			s.SetOvertaken(declare(s.Table, ownerOf(2), "w:a"), true)
			keys := []string{"a"}
			return s.SnapshotBlocker(keys, nil).Found() && !s.mayCommit(2, "a") && !s.SnapshotBlocker(keys, nil).Found()
		}},
		{"a commit waits only if that can help", "waitqueue.RuleDoomedCommitDoesNotWait", func(s stage) bool {
			isDoomed := func(accesses string) bool {
				return s.WouldOverwrite(s.CommitBlocker(ownerOf(2), commitOf(accesses)), commitOf(accesses))
			}
			return s.read(1, Run{}, "A b") && isDoomed("r:a w:a") && !isDoomed("w:a") && !isDoomed("r:b w:b")
		}},
		{"a writer ignores a scan", "waitqueue.RuleOptimisticBlocksNobody", scanBlocksNoWriter},
		{"a reader passes a waiting writer", "waitqueue.RuleOptimisticReadPasses", func(s stage) bool {
			return s.read(1, Run{}, "A") && !s.read(2, Run{}, "A B") && s.read(3, optimistic, "b")
		}},
		{"retries that write nothing form no convoy", "waitqueue.RuleRetriesAreDoubted", func(s stage) bool { return s.retry(64) <= 7 }},
		{"one of them starts few writers", "waitqueue.RuleDoubtAdmitsFew", func(s stage) bool { return s.retry(8) > 2 }},
		{"a reader does not starve", "waitqueue.RuleFewYoungerTurns", readerGetsItsTurn},
		{"a renewal does not wait", "waitqueue.RuleUrgentDoesNotWait", func(s stage) bool {
			return s.read(2, last, "A") && s.read(1, Run{Urgent: true}, "A")
		}},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			assert.True(t, scenario.holds(stage{newTable()}))
			if omit.Enabled {
				mutant := newTable()
				omit.Of(scenario.rule).Apply(mutant)
				assert.False(t, scenario.holds(stage{mutant}))
			}
		})
	}
}

func TestARetryThatIsCutShortRaisesNoDoubt(t *testing.T) {
	for _, isCutShort := range []bool{false, true} {
		s := stage{newTable()}
		for n := 1; n <= 3; n++ {
			s.read(n, Run{IsCutShort: isCutShort}, "A")
		}
		first := s.Get(ownerOf(1).ID)
		s.Declare(first, commitOf("r:a"))
		s.Release(first)
		require.True(t, s.read(2, Run{}, "A"))
		assert.Equal(t, !isCutShort, s.read(3, Run{}, "A"), "whether two retries share a turn")
	}
}

func scanBlocksNoWriter(s stage) bool {
	s.read(1, Run{Optimistic: true}, "")
	s.AddRange(s.Get(ownerOf(1).ID), txn.Range{From: "a", To: "c"})
	return s.mayCommit(2, "b")
}

// retry returns the number of turns that some rejected writers of a key need, if their retries only read it.
func (s stage) retry(count int) (turns int) {
	var ready []uint64
	for n := 1; n <= count; n++ {
		s.EndRun(declare(s.Table, ownerOf(n), "r:a w:a"))
		ready = append(ready, uint64(n))
	}
	for ; !s.Empty() && turns < count; turns++ {
		var running []*Reservation
		for ; len(ready) > 0; ready = append(ready[1:], takeAll(s.Table)...) {
			r := s.Get(ownerOf(int(ready[0])).ID)
			if blocker := s.TakeRetryTurn(r); blocker.Found() {
				s.Wait(ready[0], r, blocker, start())
			} else {
				running = append(running, r)
			}
		}
		for _, r := range running {
			s.Declare(r, commitOf("r:a"))
			s.Release(r)
		}
		ready = takeAll(s.Table)
	}
	return turns
}

// readerGetsItsTurn lets first runs take a key one after another. Their writes are guesses, which no reader blocks.
func readerGetsItsTurn(s stage) bool {
	for n := 2; n < 20; n++ {
		writer := s.Open(ownerOf(n), start(), timeout)
		s.Describe(writer, Run{LastWait: true})
		s.AddRead(writer, "a")
		if s.TakeTurn(writer, []string{"a"}); s.read(1, Run{}, "a") {
			return true
		}
		s.Release(writer)
	}
	return false
}

// modelCall is a call of Update in a model of several shards. The first byte of a key is its shard.
type modelCall struct {
	owner   Owner
	rounds  [][]string // of its first run; a retry reads them in the same way, which is the worst case
	written map[string]bool
	runs    int
	round   int
	// pending has the shards that have not answered the current round, and waitsAt those at which it is blocked.
	pending, waitsAt map[byte]bool
	versions         map[string]int // that it has read
	// tries is the number of tries left. isTrying is set during one, and awaitsOne during the wait that follows.
	tries               int
	isTrying, awaitsOne bool
}

type turnModel struct {
	random   *rand.Rand
	shards   []*Table
	calls    map[uint64]*modelCall
	versions map[string]int
}

func (m *turnModel) addCall(n int) {
	call := &modelCall{owner: ownerOf(n), written: map[string]bool{}, waitsAt: map[byte]bool{}}
	for range 1 + m.random.IntN(2) {
		var keys []string
		for range 1 + m.random.IntN(2) {
			key := string([]byte{byte(m.random.IntN(len(m.shards))), byte('a' + m.random.IntN(3))})
			if _, used := call.written[key]; !used {
				keys, call.written[key] = append(keys, key), m.random.IntN(3) > 0
			}
		}
		if len(keys) > 0 {
			call.rounds = append(call.rounds, keys)
		}
	}
	call.tries = m.random.IntN(5)
	m.calls[uint64(n)] = call
	m.beginRun(call)
}

func (m *turnModel) beginRun(call *modelCall) {
	call.runs, call.round, call.versions = call.runs+1, 0, map[string]int{}
	m.beginRound(call)
}

// beginRound describes the run to all its shards, as a clerk does with its read, and with a renewal at the others.
func (m *turnModel) beginRound(call *modelCall) {
	call.pending = map[byte]bool{}
	if call.round == len(call.rounds) {
		return
	}
	for _, key := range call.rounds[call.round] {
		call.pending[key[0]] = true
	}
	run := Run{Optimistic: call.runs <= 3, LastWait: len(call.pending) == 1}
	for shard, table := range m.shards {
		run.LastWait = run.LastWait && (call.pending[byte(shard)] || table.Get(call.owner.ID) == nil)
	}
	call.isTrying = call.round == 0 && len(call.pending) > 1 && call.tries > 0
	run.LastWait = run.LastWait || call.isTrying
	for shard, table := range m.shards {
		if call.pending[byte(shard)] || table.Get(call.owner.ID) != nil {
			table.Describe(table.Open(call.owner, start(), timeout), run)
		}
	}
}

// step lets a call read at one shard, or commit. It reports whether the call could do anything.
func (m *turnModel) step(id uint64, call *modelCall) bool {
	if call.round == len(call.rounds) {
		return len(call.waitsAt) == 0 && m.commit(id, call)
	}
	for _, shard := range m.random.Perm(len(m.shards)) {
		if call.pending[byte(shard)] && !call.waitsAt[byte(shard)] {
			m.read(id, call, byte(shard))
			return true
		}
	}
	return false
}

func (m *turnModel) read(id uint64, call *modelCall, shard byte) {
	table := m.shards[shard]
	own := table.Get(call.owner.ID)
	keys := slices.DeleteFunc(slices.Clone(call.rounds[call.round]), func(key string) bool { return key[0] != shard })
	for _, key := range keys {
		switch {
		case id%5 == 0 && call.written[key]:
			table.AddWriteIntent(own, key)
		case call.runs == 1:
			table.AddRead(own, key)
		default:
			table.AddExpected(own, key, call.written[key])
		}
	}
	if blocker := table.TakeTurn(own, keys); blocker.Found() && call.isTrying {
		m.failTry(call, shard)
		return
	} else if blocker.Found() {
		table.Wait(id, own, blocker, start())
		call.waitsAt[shard] = true
		return
	}
	for _, key := range keys {
		call.versions[key] = m.versions[key]
	}
	if call.awaitsOne {
		call.awaitsOne = false
		m.beginRound(call)
	}
	if delete(call.pending, shard); len(call.pending) == 0 {
		call.round++
		m.beginRound(call)
	}
}

// failTry releases all keys of a call, which then waits at one shard.
func (m *turnModel) failTry(call *modelCall, busy byte) {
	run := m.shards[busy].Get(call.owner.ID).run
	for _, table := range m.shards {
		table.Release(table.Get(call.owner.ID))
	}
	m.shards[busy].Describe(m.shards[busy].Open(call.owner, start(), timeout), run)
	call.tries--
	call.isTrying = false
	call.awaitsOne = true
	call.pending = map[byte]bool{busy: true}
}

// commit makes a blocked commit wait if it has one shard, and otherwise rejects it.
func (m *turnModel) commit(id uint64, call *modelCall) bool {
	parts, valid := map[byte]*txn.Transaction{}, true
	for _, key := range slices.Sorted(slices.Values(slices.Concat(call.rounds...))) {
		if parts[key[0]] == nil {
			parts[key[0]] = &txn.Transaction{}
		}
		part := parts[key[0]]
		part.Reads, valid = append(part.Reads, txn.ReadEntry{OID: key}), valid && call.versions[key] == m.versions[key]
		if id%3 == 0 { // its writes depend on the values
			call.written[key] = call.versions[key]%2 == 0
		}
		if call.written[key] {
			part.Writes = append(part.Writes, txn.WriteEntry{OID: key})
		}
	}
	for shard, part := range parts {
		table := m.shards[shard]
		own := table.Get(call.owner.ID)
		table.Declare(own, part)
		table.Observe(own, part)
		blocker := table.CommitBlocker(call.owner, part)
		if valid = valid && !blocker.Found(); blocker.Found() && len(parts) == 1 {
			table.Wait(id, own, blocker, start())
			call.waitsAt[shard] = true
			return true
		}
	}
	m.decide(id, call, valid)
	return true
}

func (m *turnModel) decide(id uint64, call *modelCall, committed bool) {
	for _, table := range m.shards {
		if own := table.Get(call.owner.ID); committed {
			table.Release(own)
		} else if own != nil {
			table.EndRun(own)
		}
	}
	if !committed {
		m.beginRun(call)
		return
	}
	for key, written := range call.written {
		if written {
			m.versions[key]++
		}
	}
	delete(m.calls, id)
}

// stepAny lets a random call act, and reports whether any could.
func (m *turnModel) stepAny(last int) bool {
	for shard, table := range m.shards {
		for _, id := range takeAll(table) {
			delete(m.calls[id].waitsAt, byte(shard))
		}
	}
	for _, n := range m.random.Perm(last + 1) {
		if call := m.calls[uint64(n)]; call != nil && m.step(uint64(n), call) {
			return true
		}
	}
	return false
}

// In any order of steps, and without timeouts, there is no deadlock, and only a few calls end while one is the oldest.
func TestEveryCallCommits(t *testing.T) {
	for seed := range uint64(testutil.Size(30, 400)) {
		m := &turnModel{random: rand.New(rand.NewPCG(seed, 2)), calls: map[uint64]*modelCall{}, versions: map[string]int{}}
		for range 1 + m.random.IntN(3) {
			m.shards = append(m.shards, newTable())
		}
		callers, last, oldest, oldestSince := 2+m.random.IntN(10), 0, uint64(1), 0
		for steps := 0; oldest <= 100; steps++ {
			for ; len(m.calls) < callers; m.addCall(last) {
				last++
			}
			require.True(t, m.stepAny(last), "seed %d: deadlock", seed)
			for ; m.calls[oldest] == nil && oldest <= uint64(last); oldest++ {
				oldestSince = last
			}
			require.Less(t, last-oldestSince, 200, fmt.Sprint("seed ", seed, ": a call starves"))
			require.Less(t, steps, 100_000, "seed %d: no call commits", seed)
		}
	}
}
