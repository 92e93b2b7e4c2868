package grants

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// query is a node's request for the users. answer is the coordinator's response.
type query struct {
	asked, arrives, returns int64
	have                    *uint64
	answer                  *Table
}

// distribution simulates a coordinator that changes its users and its primary at random times, and a node that polls
// for the users. The network delays and drops messages, and has long partitions.
type distribution struct {
	rules   omit.Set
	holders *Holders
	random  *rand.Rand
	current *Table
	// changed has the time at which the change to each version was acknowledged.
	changed map[uint64]int64
	copy    *Copy
	under   []*query
	cut     int64 // the end of the current partition
	// deposed is the table of a former primary, which responds without confirming its view with a quorum.
	deposed *Table
}

func (d *distribution) delay() int64 {
	if d.random.IntN(4) == 0 {
		return d.random.Int64N(12_000)
	}
	return d.random.Int64N(50)
}

// step simulates a millisecond. It returns an error if the node still uses a table that was replaced ValidMillis ago,
// or whose successor the primary takes to be in force.
func (d *distribution) step(now int64) error {
	if d.holders == nil || d.random.IntN(40_000) == 0 {
		d.holders = NewHolders(d.current.Version(), now)
		d.rules.Apply(d.holders)
	}
	if d.random.IntN(5000) == 0 {
		next, err := d.current.Change(Change{Seen: d.current.Version(), User: User{Name: fmt.Sprint("u", now%7)}})
		if err != nil {
			return err
		}
		d.current = next
		d.changed[next.Version()] = now
	}
	if d.random.IntN(20_000) == 0 {
		d.cut = now + d.random.Int64N(30_000)
	}
	if now%AskMillis == 0 && now >= d.cut {
		arrives := now + d.delay()
		q := &query{asked: now, arrives: arrives, returns: arrives + d.delay()}
		if d.random.IntN(3) > 0 {
			q.have = new(d.copy.Latest().Version())
		}
		d.under = append(d.under, q)
	}
	for _, q := range d.under {
		if q.arrives == now {
			q.answer = d.current
			if d.deposed != nil {
				q.answer = d.deposed
			}
			d.holders.Sent(1, q.have, q.answer.Version(), now)
		}
		if q.returns == now && q.answer.Version() >= d.copy.Latest().Version() { // a node has one request at a time
			if mutant, ok := any(d.copy).(interface{ SetNow(int64) }); ok {
				mutant.SetNow(now) // only the mutant of RuleAsked uses the time of the response
			}
			d.copy = d.copy.Renew(q.answer, q.asked)
		}
	}
	if used := d.copy.Latest().Version(); now%10 == 0 && used > 0 && d.copy.Valid(now) {
		if inForce := d.holders.InForce(d.current.Version(), now); used < inForce {
			return fmt.Errorf("at %d ms a node goes by version %d, although %d is in force", now, used, inForce)
		}
	}
	next := d.changed[d.copy.Latest().Version()+1]
	if next > 0 && now >= next+ValidMillis && d.copy.Valid(now) {
		return fmt.Errorf("at %d ms a node goes by version %d, although the next change was answered at %d ms", now, d.copy.Latest().Version(), next)
	}
	return nil
}

// play runs several seeds, and returns the first error.
func play(rules omit.Set, deposed bool) error {
	for seed := range uint64(30) {
		d := &distribution{random: rand.New(rand.NewPCG(seed, 1)), changed: map[uint64]int64{}, copy: NewCopy()}
		d.rules = rules
		rules.Apply(d.copy)
		if deposed {
			d.deposed = &Table{}
		}
		for now := int64(1); now < 200_000; now++ {
			if err := d.step(now); err != nil {
				return fmt.Errorf("seed %d: %w", seed, err)
			}
		}
	}
	return nil
}

// TestAChangeIsInForceInTime: ten seconds after a change of the users is acknowledged, no node uses the previous table.
// Each rule is necessary for this.
func TestAChangeIsInForceInTime(t *testing.T) {
	require.NoError(t, play("", false))
	for _, rule := range rulefile.Names(t, ".") {
		t.Run(fmt.Sprint(rule), func(t *testing.T) {
			testutil.SkipUnlessMutants(t)
			err := play(omit.Of(rule), false)
			require.Error(t, err, "the mutant was not detected")
			t.Log(err)
		})
	}
	require.Error(t, play("", true), "the coordinator must confirm with a quorum that it is the primary before it responds")
}

// TestCopyContinuesWhileItGetsResponses: a node's copy of the users never expires while its requests get timely
// responses.
func TestCopyContinuesWhileItGetsResponses(t *testing.T) {
	c := NewCopy()
	require.False(t, c.Valid(0))
	for now := int64(0); now < 100_000; now++ {
		if now%AskMillis == 200 {
			c = c.Renew(&Table{version: 1}, now-200)
		}
		require.Equal(t, now >= 200, c.Valid(now), now)
	}
	require.True(t, c.Valid(c.asked+ValidMillis-1))
	require.False(t, c.Valid(c.asked+ValidMillis))
}

// The users may have changed just after the request, however late its response arrives.
func TestACopyExpiresAfterItsRequest(t *testing.T) {
	const asked, received = 1000, 5000
	renewed := func(omitted omit.Set) *Copy {
		c := NewCopy()
		omitted.Apply(c)
		if mutant, ok := any(c).(interface{ SetNow(int64) }); ok {
			mutant.SetNow(received)
		}
		return c.Renew(&Table{}, asked)
	}
	require.True(t, renewed("").Valid(asked+ValidMillis-1))
	require.False(t, renewed("").Valid(asked+ValidMillis))
	if omit.Enabled {
		require.True(t, renewed(omit.Of("grants.RuleAsked")).Valid(asked+ValidMillis))
		require.True(t, renewed(omit.Of("grants.RuleSilent")).Valid(asked+ValidMillis))
	}
}
