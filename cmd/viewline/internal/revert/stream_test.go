package revert

import (
	"errors"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

// countingStream emits numbered keys with one value, counts them in sent, and then fails with end.
func countingStream(count int, value []byte, sent *int, end error) stream {
	return func(emit func(clerk.Object) error) error {
		for ; *sent < count; *sent++ {
			if err := emit(clerk.Object{OID: strconv.Itoa(*sent), Value: value}); err != nil {
				return err
			}
		}
		return end
	}
}

func TestReadAheadEmitsAllKeysBeforeTheError(t *testing.T) {
	for _, end := range []error{nil, errors.New("damaged")} {
		for _, count := range []int{0, 1, aheadKeysMax, 2*aheadKeysMax + 1} {
			sent, got := 0, 0
			err := readAhead(countingStream(count, nil, &sent, end))(func(object clerk.Object) error {
				require.Equal(t, strconv.Itoa(got), object.OID)
				got++
				return nil
			})
			require.Equal(t, end, err)
			require.Equal(t, count, got)
		}
	}
}

func TestReadAheadStopsWithinABatchOfItsReader(t *testing.T) {
	refused := errors.New("refused")
	for valueBytes, batchKeys := range map[int]int{0: aheadKeysMax, aheadBytesMax / 2: 2} {
		sent := 0
		s := readAhead(countingStream(10*aheadKeysMax, make([]byte, valueBytes), &sent, nil))
		require.ErrorIs(t, s(func(clerk.Object) error { return refused }), refused)
		require.Less(t, sent, 2*batchKeys)
	}
}
