package register

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/register/internal/core"
)

func sampleMessage() core.Message {
	return core.Message{Kind: core.Store, Request: core.RequestID{Session: 4, Sequence: 5}, Write: core.Write{
		Key: "k", Tag: core.Tag{Counter: 1, Writer: core.RequestID{Session: 2, Sequence: 3}}, Present: true, Value: []byte("v"),
	}}
}

func TestRegisterFormats(t *testing.T) {
	const write = "0100000000000000" + "0200000000000000" + "0300000000000000" + "01" + "0100" + "6b" + "76"
	m := sampleMessage()
	require.Equal(t, []string{
		"01" + write + "72bd0cda",
		"01" + "02000000" + "01000000" + "02000000" + "476b3118",
		"01" + "04" + "09000000" + "0400000000000000" + "0500000000000000" + write,
	}, []string{
		hex.EncodeToString(encodeWriteRecord(m.Write)),
		hex.EncodeToString(encodeIdentity(core.Identity{Self: 2, Members: []uint32{1, 2}})),
		hex.EncodeToString(encodeMessage(m, 9)),
	})
}

func TestDamagedWriteIsRejected(t *testing.T) {
	record := encodeWriteRecord(sampleMessage().Write)
	for i := range record {
		require.ErrorIs(t, new(Write).UnmarshalBinary(record[:i]), ErrCorrupt)
		record[i] ^= 1
		require.ErrorIs(t, new(Write).UnmarshalBinary(record), ErrCorrupt)
		record[i] ^= 1
	}
}

// FuzzDecode checks that the decoders do not panic, and accept only what the encoders produce.
func FuzzDecode(f *testing.F) {
	f.Add(encodeMessage(sampleMessage(), 9))
	f.Add(appendWrite(nil, sampleMessage().Write))
	f.Add(appendIDs(nil, 1, 1, 2))
	f.Fuzz(func(t *testing.T, data []byte) {
		if m, err := decodeMessage(data, 9); err == nil {
			require.Equal(t, data, encodeMessage(m, 9))
		}
		record := encodeRecord(data)
		if w, err := decodeWriteRecord(record); err == nil {
			require.Equal(t, record, encodeWriteRecord(w))
		}
		if identity, err := decodeIdentity(record); err == nil {
			require.Equal(t, record, encodeIdentity(identity))
		}
	})
}
