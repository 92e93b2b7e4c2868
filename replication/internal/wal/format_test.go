package wal

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/internal/codec"
)

// testEntries returns entries with payloads of the given size.
func testEntries(first, last uint64, size int) (entries []Entry) {
	payload := bytes.Repeat([]byte{'x'}, size)
	for op := first; op <= last; op++ {
		entries = append(entries, Entry{Op: op, View: 1, Hash: op, Payload: payload})
	}
	return entries
}

func TestLargeBatchIsSplit(t *testing.T) {
	require.Len(t, splitFrames(testEntries(1, 5, FrameBytesMax/3)), 3)
}

func TestJournalBytes(t *testing.T) {
	require.Equal(t, "766965776a6e6c000500000003000000000000000000000100000000a13b7491"+zeros(SectorBytes-32),
		hex.EncodeToString(encodeJournalHeader(3, journalBytes)))
	record := journalRecord{salt: 0x0102030405060708, at: 1024, batch: []byte("abc")}
	require.Equal(t, "0807060504030201000400000000000003000000d3deccba616263"+zeros(SectorBytes-27),
		hex.EncodeToString(appendJournalRecord(nil, record)))
}

func FuzzJournal(f *testing.F) {
	f.Add(appendJournalRecord(encodeJournalHeader(1, 2*SectorBytes),
		journalRecord{salt: 7, at: SectorBytes, batch: []byte("batch")}))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, record := range decodeJournalRecords(data, 7) {
			require.Contains(t, string(data),
				string(appendJournalRecord(nil, record)[:recordHeaderBytes+len(record.batch)]))
		}
	})
}

func FuzzBatch(f *testing.F) {
	f.Add(appendBatch(nil, batchHeader{salt: 7, first: 1}, nil))
	f.Add(appendBatch(nil, batchHeader{salt: 7, first: 1, commit: 3}, testEntries(1, 3, 200)))
	f.Fuzz(func(t *testing.T, data []byte) {
		header, entries, size, err := decodeBatch(data, 7)
		if err != nil {
			return
		}
		require.Len(t, entries, int(header.count))
		require.Equal(t, data[:size], appendBatch(nil, header, entries))
	})
}

func FuzzSegment(f *testing.F) {
	f.Add(encodeSegmentHeader(segmentHeader{id: 1, salt: 2, first: 3}))
	f.Add(appendBatch(appendBatch(encodeSegmentHeader(segmentHeader{id: 1, salt: 2, first: 3}),
		batchHeader{salt: 2, first: 3}, testEntries(3, 4, 200)), batchHeader{salt: 2, first: 5, commit: 4}, nil))
	f.Add(encodeSegmentList(&segmentList{
		base: 3, baseHash: 4, next: 9, open: true,
		segments: []segment{{2, 1024, 8, 9}, {5, 2048, 10, 11}},
	}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if header, err := decodeSegmentHeader(data); err == nil {
			require.Equal(t, data[:SectorBytes], encodeSegmentHeader(header))
		}
		if list, err := decodeSegmentList(data); err == nil {
			require.Equal(t, data, encodeSegmentList(&list))
			require.NoError(t, list.check())
		}
		batches, end, _ := scanBatches(data, 2, int64(len(data)))
		var again []byte
		for i := range batches {
			again = appendBatch(again, batches[i].header, batches[i].entries)
		}
		require.Equal(t, SectorBytes+len(again), int(end))
		if len(again) > 0 {
			require.Equal(t, data[SectorBytes:end], again)
		}
	})
}

// TestSegmentFormats checks the formats byte for byte.
func TestSegmentFormats(t *testing.T) {
	require.EqualValues(t, 4, segmentVersion)
	for name, test := range map[string]struct {
		want string
		got  []byte
	}{
		"segments": {
			"0100000000000000" + "0200000000000000" + "0500000000000000" + "01000000" +
				"0300000000000000" + "0004000000000000" + "2c01000000000000" + "8877665544332211" + "224cae06",
			encodeSegmentList(&segmentList{
				base: 1, baseHash: 2, next: 5, open: true,
				segments: []segment{{id: 3, end: 1024, last: 300, lastHash: 0x1122334455667788}},
			}),
		},
		"segment": {
			"766965776c6f6700" + "04000000" + "0300000000000000" + "0807060504030201" + "2c01000000000000" +
				"5bfa22d3" + zeros(472),
			encodeSegmentHeader(segmentHeader{id: 3, salt: 0x0102030405060708, first: 300}),
		},
		"batch": {
			"0807060504030201" + "2c01000000000000" + "2b01000000000000" + "01000000" + "23000000" + "49fcbe62" +
				"2c01000000000000" + "0700000000000000" + "8877665544332211" + "03000000" + "414e90a8" +
				"616263" + zeros(441),
			appendBatch(nil, batchHeader{salt: 0x0102030405060708, first: 300, commit: 299},
				[]Entry{{Op: 300, View: 7, Hash: 0x1122334455667788, Payload: []byte("abc")}}),
		},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, test.want, hex.EncodeToString(test.got)) })
	}
	require.Equal(t, "segment-00000000000000000003", SegmentName(3))
}

func zeros(count int) string { return strings.Repeat("00", count) }

// A header with valid checksums and false lengths is an invalid batch, and causes no large allocation.
func TestForgedLengths(t *testing.T) {
	entry := testEntries(1, 1, 101)
	sound := appendBatch(nil, batchHeader{salt: 7, first: 1}, entry)
	forged := func(at int, value uint32) []byte {
		data := bytes.Clone(sound)
		binary.LittleEndian.PutUint32(data[at:], value)
		body := data[BatchHeaderBytes:min(BatchHeaderBytes+int(binary.LittleEndian.Uint32(data[28:])), len(data))]
		binary.LittleEndian.PutUint32(data[32:], codec.Sum(data[:32], body))
		return data
	}
	for _, value := range []uint32{0, 2, 131, 134, 476, 477, 1 << 20, math.MaxInt32, math.MaxUint32} {
		for _, at := range []int{24, 28} { // count, bytes
			_, _, _, err := decodeBatch(forged(at, value), 7)
			require.Error(t, err, "%d at byte %d", value, at)
		}
	}
	_, got, _, err := decodeBatch(forged(24, 1), 7)
	require.NoError(t, err)
	require.Equal(t, entry, got)
	_, _, _, err = decodeBatch(sound, 8)
	require.ErrorIs(t, err, errWrongSalt)
}
