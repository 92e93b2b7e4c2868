package locktable

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// transaction is a client in the model. It makes its requests in order, and starts again after a denial.
type transaction struct {
	owner    Owner
	requests []Request
	next     int             // the index of the request to make or to wait for
	waiting  bool            // for that request
	held     map[string]bool // whether exclusively
}

// model runs transactions on two tables, which own the lower-case and the upper-case keys.
type model struct {
	t       *testing.T
	tables  [2]*Table
	running []*transaction
	seen    map[Status]int
}

func drawTransaction(random *rand.Rand, number uint64, wait bool, keys int) *transaction {
	tx := &transaction{owner: Owner{Stream: number}, held: map[string]bool{}}
	age := Age{Start: random.Uint64N(3), Tiebreak: number}
	for range 1 + random.IntN(4) {
		request, first := Request{Age: age, Wait: wait}, "aA"[random.IntN(2)]
		for range 1 + random.IntN(3) { // with duplicates and upgrades
			request.Keys = append(request.Keys, string(rune(first)+rune(random.IntN(keys))))
		}
		request.Shared = random.IntN(len(request.Keys) + 1)
		tx.requests = append(tx.requests, request)
	}
	return tx
}

// step makes or repeats the transaction's next request, or commits it.
func (m *model) step(tx *transaction) {
	if tx.next == len(tx.requests) {
		m.release(tx)
		m.running = slices.DeleteFunc(m.running, func(other *transaction) bool { return other == tx })
		return
	}
	request, table := tx.requests[tx.next], m.tables[0]
	if request.Owner = tx.owner; request.Keys[0] < "a" {
		table = m.tables[1]
	}
	status, key := table.Acquire(request)
	m.seen[status]++
	require.False(m.t, tx.waiting && status != Waiting, "a repeated request has changed something")
	switch status {
	case Granted:
		m.grant(tx)
	case Waiting:
		require.True(m.t, request.Wait)
		tx.waiting = true
	default:
		require.Contains(m.t, request.Keys, key)
		isOlder := func(other *transaction) bool { return other.requests[0].Age.isOlderThan(request.Age) }
		require.True(m.t, !request.Wait || slices.ContainsFunc(m.running, isOlder), "the oldest transaction dies")
		m.release(tx)
	}
}

// grant checks mutual exclusion.
func (m *model) grant(tx *transaction) {
	request := tx.requests[tx.next]
	for i, key := range request.Keys {
		tx.held[key] = tx.held[key] || i >= request.Shared
		for _, other := range m.running {
			if exclusive, holds := other.held[key]; holds && other != tx {
				require.False(m.t, exclusive || tx.held[key], "%v and %v hold %s", tx.owner, other.owner, key)
			}
		}
	}
	tx.next, tx.waiting = tx.next+1, false
}

func (m *model) release(tx *transaction) {
	clear(tx.held)
	for _, owner := range slices.Concat(m.tables[0].Release(tx.owner), m.tables[1].Release(tx.owner)) {
		i := slices.IndexFunc(m.running, func(other *transaction) bool { return other.owner == owner })
		require.True(m.t, m.running[i].waiting)
		m.grant(m.running[i])
	}
	tx.owner.Claim, tx.next, tx.waiting = tx.owner.Claim+1, 0, false
}

// Random schedules keep mutual exclusion, never deadlock, end with all commits, and leave nothing behind.
func TestRandomSchedules(t *testing.T) {
	seen := map[Status]int{}
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		m := &model{t: t, tables: [2]*Table{New(1 << 20), New(1 << 20)}, seen: seen}
		wait, keys := random.IntN(4) > 0, 1+random.IntN(6)
		for number := range 2 + random.Uint64N(7) {
			m.running = append(m.running, drawTransaction(random, number, wait, keys))
		}
		for steps := 0; len(m.running) > 0; steps++ {
			require.Less(t, steps, 100_000, "seed %d: livelock", seed)
			require.True(t, slices.ContainsFunc(m.running, func(tx *transaction) bool { return !tx.waiting }),
				"seed %d: deadlock", seed)
			if tx := m.running[random.IntN(len(m.running))]; random.IntN(50) == 0 {
				m.release(tx) // a cancellation or an expiry
			} else {
				m.step(tx)
			}
		}
		require.Equal(t, [2]*Table{New(1 << 20), New(1 << 20)}, m.tables, "seed %d", seed)
	}
	require.Len(t, seen, 3, "granted, waiting and denied")
}

func TestEachRuleIsNeeded(t *testing.T) {
	acquire := func(table *Table, start uint64, keys ...string) Status {
		status, _ := table.Acquire(Request{Owner: Owner{Claim: start}, Age: Age{Start: start}, Wait: true, Keys: keys})
		return status
	}
	// In each scenario, 2 holds a, and 3 holds b.
	for rule, isViolated := range map[omit.Rule]func(*Table) bool{
		"locktable.RuleConflictWaits": func(table *Table) bool { return acquire(table, 1, "a") == Granted },
		"locktable.RuleYoungerDies": func(table *Table) bool {
			return acquire(table, 2, "b") == Waiting && acquire(table, 3, "a") == Waiting
		},
		"locktable.RuleGrantNeedsAllLocks": func(table *Table) bool {
			acquire(table, 1, "a", "b")
			return len(table.Release(Owner{Claim: 2})) > 0
		},
	} {
		for _, omitted := range []omit.Set{"", omit.Of(rule)} {
			table := New(1 << 20)
			omitted.Apply(table)
			acquire(table, 2, "a")
			acquire(table, 3, "b")
			require.Equal(t, omit.Enabled && omitted != "", isViolated(table), "rule %s, omitted %q", rule, omitted)
		}
	}
}

func TestSharedLocksAreShared(t *testing.T) {
	table := New(1 << 20)
	for claim := range uint64(3) {
		status, _ := table.Acquire(Request{Owner: Owner{Claim: claim}, Keys: []string{"a"}, Shared: 1})
		require.Equal(t, Granted, status)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	table, large := New(2000), strings.Repeat("k", 1000)
	acquire := func(claim uint64) Status {
		status, _ := table.Acquire(Request{Owner: Owner{Claim: claim}, Keys: []string{large}, Shared: 1})
		return status
	}
	require.Equal(t, []Status{Granted, Granted, Full}, []Status{acquire(1), acquire(1), acquire(2)})
	table.Release(Owner{Claim: 1})
	require.Equal(t, Granted, acquire(2))
}
