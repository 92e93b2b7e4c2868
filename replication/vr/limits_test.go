package vr

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr/core"
)

// The numbers in this file are those of docs/internals/FORMATS.md and docs/reference/CONFIGURATION.md, as literals.

func TestLimitOfEntriesInAMessage(t *testing.T) {
	encode := func(entries int) []byte {
		m := core.Message{Kind: core.KindPrepare, First: 1, Entries: make([]core.Entry, entries)}
		for i := range m.Entries {
			m.Entries[i].Op = core.OpNumber(i + 1)
		}
		return encodeMessage(&m)
	}
	message, err := decodeMessage(1, 2, encode(65_536))
	require.NoError(t, err)
	require.Equal(t, 65_536, len(message.Entries))
	_, err = decodeMessage(1, 2, encode(65_537))
	require.ErrorContains(t, err, "more than 65536 entries")
}

// TestLeaseIsCountedFromSending of package core tests this margin.
func TestDefaultToleranceOfClockRates(t *testing.T) {
	require.Equal(t, 10, Options{}.withDefaults().LeaseMarginPercent)
}
