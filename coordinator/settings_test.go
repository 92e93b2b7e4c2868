package coordinator

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/viewline/viewline/coordinator/state"
)

func record(group uint32, key, value string) state.RecordSettings {
	return state.RecordSettings{GroupSettings: state.GroupSettings{Group: group, Settings: []state.Setting{{Key: key, Value: value}}}}
}

// TestSettingsAreStored has the expected bytes of format 6 of the coordinator's log.
func TestSettingsAreStored(t *testing.T) {
	require.Equal(t, "08067200", hex.EncodeToString(operationBytes(t, state.RaiseFormat{Format: state.FormatSettings})))
	require.Equal(t, "08067a0a080112060a016b120176", hex.EncodeToString(operationBytes(t, record(1, "k", "v"))))
}

func TestSettingsHaveALimit(t *testing.T) {
	s := bootstrapped(t)
	require.NoError(t, s.Apply(state.RaiseFormat{Format: state.FormatSettings}))
	require.NoError(t, s.Apply(record(1, "k", strings.Repeat("v", state.SettingsBytesMax-1))))
	require.ErrorContains(t, s.Apply(record(1, "k", strings.Repeat("v", state.SettingsBytesMax))), "the limit is 16384")
}

// A replica that restores a checkpoint after any operation has the state of one that applies the log, and both follow a
// model: the format never decreases, and only valid records after format 6 count.
func TestSettingsFollowTheirModel(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		direct, restored := bootstrapped(t), bootstrapped(t)
		format, model := uint32(0), map[uint32][]state.Setting{}
		for range 12 {
			var operation state.Operation
			if raise := rapid.SampledFrom([]uint32{0, 0, 0, 5, 6}).Draw(r, "format"); raise != 0 {
				operation, format = state.RaiseFormat{Format: raise}, max(format, raise)
			} else {
				next := record(rapid.SampledFrom([]uint32{0, 1, 99}).Draw(r, "group"), rapid.SampledFrom([]string{"", "a", "b"}).Draw(r, "key"), rapid.String().Draw(r, "value"))
				if operation = next; format == 6 && next.Group != 99 && next.Settings[0].Key != "" {
					model[next.Group] = next.Settings
				}
			}
			_ = direct.Apply(operation)
			if decoded, err := decodeOperation(operationBytes(t, operation)); err == nil {
				_ = restored.Apply(decoded)
			}
			checkpoint, err := encodeCheckpoint(restored, 1)
			require.NoError(r, err)
			restored, _, err = decodeCheckpoint(checkpoint)
			require.NoError(r, err)
			require.Equal(r, direct.Hash(), restored.Hash())
			require.Equal(r, format, restored.Format())
			for _, group := range []uint32{0, 1, 99} {
				require.Equal(r, model[group], restored.SettingsOf(group))
			}
		}
	})
}
