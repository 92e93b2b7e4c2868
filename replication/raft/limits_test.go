package raft

import (
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"slices"
	"testing"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/tempdir"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The numbers in this file are those of docs/internals/FORMATS.md, as literals.

func TestLimitOfEntriesInAMessage(t *testing.T) {
	for entries, want := range map[int]error{1024: nil, 1025: errMalformed} {
		_, err := decodeAppend(peer{id: 2}, &pb.RaftMessage{Term: 1, Entries: slices.Repeat([]*pb.RaftEntry{{Term: 1}}, entries)})
		require.ErrorIs(t, err, want, "%d entries", entries)
	}
}

func TestLimitOfASnapshotBlock(t *testing.T) {
	k := newDiskBackend(tempdir.New(t))
	// write stores a snapshot with this content, and returns its file.
	write := func(fill func(*fileWriter)) []byte {
		d, err := k.create(snapshotMagic, hraft.SnapshotMeta{ID: "id"})
		require.NoError(t, err)
		fill(d)
		require.NoError(t, d.finish())
		require.NoError(t, d.rename())
		file, err := os.ReadFile(k.path("id"))
		require.NoError(t, err)
		return file
	}
	read := func() (int64, error) {
		_, reader, err := k.read("id")
		require.NoError(t, err)
		defer reader.Close()
		return io.Copy(io.Discard, reader)
	}

	file := bytes.NewReader(write(func(d *fileWriter) { d.Write(make([]byte, 256<<10+1)) }))
	require.NoError(t, readHeader(file, &snapshotHeader{}))
	var length uint32
	require.NoError(t, binary.Read(file, binary.LittleEndian, &length))
	require.EqualValues(t, 256<<10, length, "the first block")
	size, err := read()
	require.NoError(t, err)
	require.EqualValues(t, 256<<10+1, size)

	write(func(d *fileWriter) { d.block = make([]byte, 256<<10+1) }) // one block, with a valid checksum
	_, err = read()
	require.ErrorIs(t, err, ErrDamaged)
}
