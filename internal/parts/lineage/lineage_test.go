package lineage

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestSpansAreJoinedAndEnded(t *testing.T) {
	open := Lineage{}.With(Span{9, 10, Open}, Span{7, 0, 8}, Span{7, 0, 10}, Span{8, 5, 5}, Span{3, 4, 12})
	require.Equal(t, Lineage{{3, 4, 12}, {7, 0, 10}, {9, 10, Open}}, open)
	require.Equal(t, Lineage{{3, 4, 12}, {7, 0, 10}, {9, 10, 11}}, open.End(11))
	require.Equal(t, Lineage{{3, 4, 12}, {7, 0, 10}}, open.End(10), "a term that has resolved nothing")
	require.Equal(t, Lineage{{3, 4, 12}, {9, 10, 20}}, open.Between(11, 20))
	require.Equal(t, Lineage{{3, 4, 10}, {7, 0, 10}}, open.Between(10, 10))
	for ts, want := range map[txn.Timestamp][]uint64{0: nil, 4: {7}, 10: {3, 7}, 11: {3, 9}, 13: {9}} {
		require.Equal(t, want, open.At(ts), "at %d", ts)
	}
	require.True(t, IsValid(open))
	for _, invalid := range []Lineage{{{2, 0, 1}, {1, 0, 1}}, {{1, 0, 1}, {1, 1, 2}}, {{1, 1, 1}}} {
		require.False(t, IsValid(invalid), "%v", invalid)
	}
}

func TestOldestSpansBecomeUnknown(t *testing.T) {
	const terms = SpansMax + 10
	var spans []Span
	for n := range txn.Timestamp(terms + 1) {
		spans = append(spans, Span{Term: uint64(2*terms - n), After: n, UpTo: n + 1})
	}
	require.Len(t, Lineage{}.With(spans[:SpansMax]...).At(1), 1)
	require.NotContains(t, Lineage{}.With(spans[:SpansMax]...).At(1), uint64(Unknown))
	l := Lineage{}.With(spans[:terms]...).With(spans[terms])
	require.Len(t, l, SpansMax)
	for i, span := range spans {
		if i < len(spans)-(SpansMax-1) {
			span.Term = Unknown
		}
		require.Equal(t, []uint64{span.Term}, l.At(span.UpTo))
	}
}
