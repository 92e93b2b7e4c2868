package wire

import (
	"bytes"
	"math"
	"runtime"
	"slices"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func pageEntries() []PageEntry {
	return []PageEntry{
		{OID: "a", Value: []byte("first"), Version: 1, Fingerprint: 2},
		{OID: "\x00\xff", Value: []byte{}, Version: math.MaxUint64, Expires: math.MaxUint64, Fingerprint: 3},
		{OID: string(bytes.Repeat([]byte("k"), 128)), Value: bytes.Repeat([]byte("v"), 200), Expires: 128},
	}
}

func packEntries(entries []PageEntry, keysOnly bool) []byte {
	return PackPage(len(entries), keysOnly, func(i int) PageEntry { return entries[i] })
}

func unpackEntries(page []byte, keysOnly bool) ([]PageEntry, error) {
	return UnpackPage(page, keysOnly, func(e PageEntry) PageEntry { return e })
}

func TestPageRoundTrip(t *testing.T) {
	for _, keysOnly := range []bool{false, true} {
		for count := range len(pageEntries()) + 1 {
			want := pageEntries()[:count]
			page := packEntries(want, keysOnly)
			require.Equal(t, len(page), cap(page))
			for i := 0; keysOnly && i < count; i++ {
				want[i] = PageEntry{OID: want[i].OID}
			}
			got, err := unpackEntries(page, keysOnly)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	}
}

// Released clerks read this layout.
func TestPageLayout(t *testing.T) {
	entries := []PageEntry{{OID: "ab", Value: []byte("xyz"), Version: 5, Fingerprint: 6, Expires: 300}, {OID: "c"}}
	require.Equal(t, "\x02\x03abc\x02\x01", string(packEntries(entries, true)))
	const zeros = "\x00\x00\x00\x00\x00\x00\x00"
	require.Equal(t, "\x01\x02ab\x02\x05"+zeros+"\x06"+zeros+"\xac\x02\x03xyz", string(packEntries(entries[:1], false)))
}

func TestUnpackPageChecksEveryLength(t *testing.T) {
	huge := string(protowire.AppendVarint(nil, math.MaxUint64))
	for name, page := range map[string]string{
		"more entries than bytes": huge + "\x01a\x01",
		"keys beyond the end":     "\x01" + huge + "a\x01",
		"a key beyond the keys":   "\x01\x01a" + huge,
		"an empty key":            "\x02\x02ab\x00\x02",
		"unused keys":             "\x01\x02ab\x01",
		"a number of 11 bytes":    "\xff" + huge,
	} {
		_, err := unpackEntries([]byte(page), true)
		require.ErrorIs(t, err, ErrMalformed, name)
	}
	for _, keysOnly := range []bool{false, true} {
		page := packEntries(pageEntries(), keysOnly)
		for size := range page {
			_, err := unpackEntries(page[:size], keysOnly)
			require.ErrorIs(t, err, ErrMalformed, "%d bytes", size)
		}
		_, err := unpackEntries(append(page, 0), keysOnly)
		require.ErrorIs(t, err, ErrMalformed)
	}
}

func TestAppendToAValueChangesNoOther(t *testing.T) {
	got, err := unpackEntries(packEntries(pageEntries(), false), false)
	require.NoError(t, err)
	for _, e := range got {
		_ = append(e.Value, make([]byte, 30)...)
	}
	require.Equal(t, pageEntries(), got)
}

func TestKeptResultKeepsOnlyItsPartOfItsPageAlive(t *testing.T) {
	response := func() *pb.Response {
		return &pb.Response{Body: &pb.Response_Scan{Scan: &pb.ScanResponse{Packed: packEntries(pageEntries(), false)}}}
	}
	data := marshal(t, &pb.SessionResponse{Responses: []*pb.Response{response(), response()}})
	frame := &pb.SessionResponse{}
	require.NoError(t, Unmarshal(data, frame))
	first, second := frame.GetResponses()[0].GetScan().GetPacked(), frame.GetResponses()[1].GetScan().GetPacked()
	ofFirst, err := unpackEntries(first, false)
	require.NoError(t, err)
	ofSecond, err := unpackEntries(second, false)
	require.NoError(t, err)
	value, key := ofFirst[0].Value, ofSecond[0].OID
	weakFrame, weakFirst, weakSecond := weak.Make(&data[0]), weak.Make(&first[0]), weak.Make(&second[0])

	runtime.GC()
	require.Nil(t, weakFrame.Value())
	require.NotNil(t, weakFirst.Value())
	require.Nil(t, weakSecond.Value())
	runtime.KeepAlive(value)
	runtime.KeepAlive(key)
}

func TestPageAllocatesNothingPerKey(t *testing.T) {
	entries := slices.Repeat(pageEntries(), 100)
	allocations := testing.AllocsPerRun(10, func() { _, _ = unpackEntries(packEntries(entries, false), false) })
	require.LessOrEqual(t, allocations, 3.0)
}

// FuzzUnpackPage checks that a page is either refused, or has entries that survive another round trip.
func FuzzUnpackPage(f *testing.F) {
	f.Add(packEntries(pageEntries(), false), false)
	f.Add(packEntries(pageEntries(), true), true)
	f.Fuzz(func(t *testing.T, page []byte, keysOnly bool) {
		count, countErr := UnpackCount(page)
		entries, err := unpackEntries(page, keysOnly)
		if err != nil {
			require.ErrorIs(t, err, ErrMalformed)
			return
		}
		require.NoError(t, countErr)
		require.Len(t, entries, count)
		for _, e := range entries {
			require.NotEmpty(t, e.OID)
			require.Equal(t, keysOnly, e.Value == nil)
			require.Equal(t, len(e.Value), cap(e.Value))
		}
		packed := packEntries(entries, keysOnly)
		require.LessOrEqual(t, len(packed), len(page))
		again, err := unpackEntries(packed, keysOnly)
		require.NoError(t, err)
		require.Equal(t, entries, again)
	})
}
