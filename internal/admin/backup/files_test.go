package backup

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/viewline/viewline/internal/testing/tempdir"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// formatOne is a file of format 1 with the records of TestFileFormat.
const formatOne = "766965776261636b01000000" +
	"1d000000" + "98221a18" + "0801120161" + "1a0162" + "220b" + "0a026161" + "1001" + "1a0178" + "2005" + "2206" + "0a026162" + "1003" +
	"08000000" + "acbfe35b" + "2206" + "0a02ff00" + "1002"

// TestFileFormat: later releases read these bytes. Another format needs another number.
func TestFileFormat(t *testing.T) {
	store := NewDirectory(tempdir.New(t))
	w := newWriter(store, 7)
	first := covering("a")
	first.To = []byte("b")
	first.add("aa", pb.BackupState_BACKUP_STATE_PRESENT, []byte("x"), 5)
	first.add("ab", pb.BackupState_BACKUP_STATE_UNCHANGED, nil, 0)
	second := &part{BackupPart: &pb.BackupPart{}}
	second.add("\xff\x00", pb.BackupState_BACKUP_STATE_ABSENT, nil, 0)
	require.NoError(t, w.write(t.Context(), first))
	require.NoError(t, w.write(t.Context(), second))
	require.NoError(t, w.flush(t.Context()))
	require.Equal(t, "backup-7-000001.part", w.files[0].Name)
	data, err := store.Read(t.Context(), w.files[0].Name, fileMax)
	require.NoError(t, err)
	require.Equal(t, formatOne, hex.EncodeToString(data))
}

// TestBadFiles: a file with the right checksum in the manifest, and bytes that no backup writes.
func TestBadFiles(t *testing.T) {
	directory := tempdir.New(t)
	good, err := hex.DecodeString(formatOne)
	require.NoError(t, err)
	for name, bad := range map[string]struct {
		change func([]byte) []byte
		want   error
		says   string
	}{
		"empty":              {func([]byte) []byte { return nil }, ErrDamaged, "not a backup file"},
		"another file":       {func(data []byte) []byte { data[0]++; return data }, ErrDamaged, "not a backup file"},
		"newer":              {func(data []byte) []byte { data[headerBytes-4]++; return data }, ErrFormat, "2, and this release knows 1"},
		"half a header":      {func(data []byte) []byte { return data[:headerBytes+3] }, ErrDamaged, "truncated record"},
		"half a record":      {func(data []byte) []byte { return data[:len(data)-1] }, ErrDamaged, "a record of 8 bytes"},
		"a record too large": {func(data []byte) []byte { binary.LittleEndian.PutUint32(data[headerBytes:], 1<<31); return data }, ErrDamaged, "a record of 2147483648 bytes"},
		"an altered record":  {func(data []byte) []byte { data[len(data)-1]++; return data }, ErrDamaged, "checksum mismatch"},
	} {
		t.Run(name, func(t *testing.T) {
			data := bad.change([]byte(string(good)))
			require.NoError(t, os.WriteFile(filepath.Join(directory, "x"), data, 0o600))
			err := intact(t.Context(), NewDirectory(directory), File{Name: "x", Bytes: int64(len(data)), Sum: sumOf(data)})
			require.ErrorIs(t, err, bad.want)
			require.ErrorContains(t, err, bad.says)
		})
	}
	for _, part := range []*pb.BackupPart{
		{Objects: []*pb.BackupObject{{Oid: []byte("b"), State: 1}, {Oid: []byte("a"), State: 1}}},
		{Objects: []*pb.BackupObject{{State: 1}}},
		{Objects: []*pb.BackupObject{{Oid: []byte("a")}}},
		{Covers: true, From: []byte("b"), Objects: []*pb.BackupObject{{Oid: []byte("a"), State: 1}}},
		{Covers: true, From: []byte("b"), To: []byte("a")},
	} {
		require.ErrorIs(t, check(part), ErrDamaged, part)
	}
}

// TestSizeLimits: a record has at most 4 MiB, and a file 20 MiB and 8 bytes.
func TestSizeLimits(t *testing.T) {
	for size, want := range map[int]error{4 << 20: nil, 4<<20 + 1: ErrDamaged} {
		record := protowire.AppendBytes(protowire.AppendTag(nil, 15, protowire.BytesType), make([]byte, size-5)) // an unknown field
		require.Len(t, record, size)
		header := binary.LittleEndian.AppendUint32(nil, uint32(size))
		header = binary.LittleEndian.AppendUint32(header, crc32.Checksum(record, crc32.MakeTable(crc32.Castagnoli)))
		_, _, err := nextPart(append(header, record...))
		require.ErrorIs(t, err, want)
	}
	data := make([]byte, 20<<20+9)
	_, err := ReadLimited(bytes.NewReader(data[1:]), "x", -1, fileMax)
	require.NoError(t, err)
	_, err = ReadLimited(bytes.NewReader(data), "x", int64(len(data)), fileMax)
	require.ErrorIs(t, err, ErrDamaged)
}
