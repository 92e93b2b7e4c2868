package history

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn"
)

// appender writes ascending keys to the source of a move. A page holds 8 of them, and examines 17.
type appender struct {
	*transfer
	last int
}

func newAppender(t *testing.T, plan placement.Plan, part ...uint16) *appender {
	t.Helper()
	source := movableWith(t, Options{Shard: 1, SlotOf: slotOf}, allSlots(), plan)
	target := movableWith(t, Options{Shard: 2, SlotOf: slotOf}, nil, plan)
	a := &appender{transfer: newTransfer(source, target, 1, part), last: 1}
	a.bytes = 1024
	return a
}

// write commits a transaction of some keys, and resolves it.
func (a *appender) write(prefix string, keys int, value string) {
	a.last++
	b := a.source.txn(a.last, txn.Timestamp(a.last))
	for i := range keys {
		b = b.put(fmt.Sprintf("%s%05d.%04d", prefix, a.last, i), value)
	}
	a.source.logged(b)
	a.source.advance(txn.Timestamp(a.last), 0, 0)
}

// copyKeys calls pause whenever the coordinator would pause, and returns how often that was, up to 100.
func (a *appender) copyKeys(pause func()) (pauses int) {
	for pauses < 100 && !a.target.move.Position.AllKeys {
		require.NoError(a.source.t, a.copyPage())
		if a.target.move.Position.UpTo == a.source.Resolved() {
			pauses++
			pause()
		}
	}
	return pauses
}

// dropKeys is copyKeys for the source's drop.
func (a *appender) dropKeys(pause func()) (pauses int) {
	for a.release(txn.Timestamp(a.last)); pauses < 100 && a.source.move.Phase != MoveSettled; pauses++ {
		a.source.apply(a.source.NextDrop(a.number, 17))
		pause()
	}
	return pauses
}

func TestACopyOvertakesAscendingKeysAndStaysPaced(t *testing.T) {
	for name, test := range map[string]struct {
		plan placement.Plan
		part []uint16
	}{
		"hash":             {placement.Plan{}, allSlots()[:512]},
		"range":            {placement.Plan{Splits: []string{"b"}}, []uint16{1}},
		"a tag that moves": {placement.Plan{Tags: true}, []uint16{placement.Slot("t")}},
		"a tag that stays": {placement.Plan{Tags: true}, []uint16{placement.Slot("u")}},
	} {
		for _, batch := range []int{1, 5, 60} {
			a := newAppender(t, test.plan, test.part...)
			a.write("e{t}", 200, "")
			a.write("z", 1, "") // the new keys are not the last ones
			pauses := a.copyKeys(func() {
				for range 60 / batch {
					a.write("e{t}", batch, "")
				}
			})
			require.LessOrEqual(t, pauses, 200/7, "%s, batches of %d", name, batch)
			require.GreaterOrEqual(t, pauses, 200/17, "%s, batches of %d", name, batch)
		}
	}
}

// The coordinator cancels a copy whose lag grows.
func TestACopyThatCannotOvertakeFallsBehindInTime(t *testing.T) {
	a := newAppender(t, placement.Plan{}, allSlots()...)
	a.write("e", 200, "")
	for page := range 10 {
		require.NoError(t, a.copyPage())
		require.EqualValues(t, page, a.source.Resolved()-a.target.move.Position.UpTo)
		a.write("e", 8, "")
		a.write("e", 8, "")
	}
}

func TestAPageWithLargeChangesAndKeysFitsIntoAMessage(t *testing.T) {
	a, large := newAppender(t, placement.Plan{}, allSlots()...), strings.Repeat("v", txn.ValueBytesMax)
	a.write("e", 10, large)
	require.NoError(t, a.copyPage())
	a.write("a", 15, large)
	a.bytes = 8 << 20
	page, err := a.export()
	require.NoError(t, err)
	require.Less(t, len(page.Objects)*len(large), txn.MessageBytesMax)
}

func TestADropOvertakesAscendingKeysAndStaysPaced(t *testing.T) {
	a := newAppender(t, placement.Plan{Tags: true}, placement.Slot("u"))
	a.write("{t}", 200, "")
	a.write("{u}", 1, "")
	require.InDelta(t, 200/17, a.dropKeys(func() { a.write("{t}", 60, "") }), 3)
}

func TestARangeMovesWithoutAWalkOverOtherKeys(t *testing.T) {
	a := newAppender(t, placement.Plan{Splits: []string{"m", "n"}}, 1)
	a.write("a", 200, "")
	a.write("m", 3, "")
	a.write("z", 200, "")
	require.Equal(t, 1, a.copyKeys(func() {}))
	require.Equal(t, 2, a.dropKeys(func() {}))
	require.Equal(t, 3, a.target.Counters().Versions)
	require.Equal(t, 400, a.source.Counters().Versions)
}
