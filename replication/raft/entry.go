package raft

import (
	"encoding/binary"
	"hash/crc32"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// A command's Extensions consist of one of these bytes, and the view in which it was proposed, as 8 bytes in
// little-endian order.
const (
	// extensionOperation: the command is an operation.
	extensionOperation = 1
	// extensionMembers: the command starts an epoch.
	extensionMembers = 2
)

const extensionBytes = 9

func extension(view replication.ViewNumber) []byte { return extensionOf(extensionOperation, view) }

func extensionOf(kind byte, view replication.ViewNumber) []byte {
	return binary.LittleEndian.AppendUint64(append(make([]byte, 0, extensionBytes), kind), uint64(view))
}

// proposedInTerm reports whether a command was logged in the term in which it was proposed. hashicorp/raft accepts a
// command whenever it is the leader, even if it has lost and regained leadership since the proposal. Such a command
// must not be executed. The decision depends only on the log, so it is the same on every replica.
func proposedInTerm(log *hraft.Log) bool {
	return len(log.Extensions) == extensionBytes && binary.LittleEndian.Uint64(log.Extensions[1:]) == log.Term
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

const checksumBytes = 4

// entryChecksum covers everything in an entry except its time, which is not used.
func entryChecksum(log *hraft.Log, extensions []byte) uint32 {
	var head [25]byte
	binary.LittleEndian.PutUint64(head[0:], log.Index)
	binary.LittleEndian.PutUint64(head[8:], log.Term)
	head[16] = byte(log.Type)
	binary.LittleEndian.PutUint64(head[17:], uint64(len(log.Data)))
	sum := crc32.Update(0, castagnoli, head[:])
	sum = crc32.Update(sum, castagnoli, log.Data)
	return crc32.Update(sum, castagnoli, extensions)
}

// addChecksum returns a copy of the entry for storage, with a checksum appended to its Extensions. hashicorp's stores
// have no checksums.
func addChecksum(log *hraft.Log) *hraft.Log {
	sealed := *log
	sum := entryChecksum(log, log.Extensions)
	sealed.Extensions = binary.LittleEndian.AppendUint32(append(make([]byte, 0, len(log.Extensions)+checksumBytes), log.Extensions...), sum)
	return &sealed
}

// stripChecksum verifies the entry's checksum and index, and removes the checksum. It returns false if the entry is
// corrupt.
func stripChecksum(index uint64, log *hraft.Log) bool {
	n := len(log.Extensions) - checksumBytes
	if n < 0 || log.Index != index {
		return false
	}
	extensions, sum := log.Extensions[:n:n], binary.LittleEndian.Uint32(log.Extensions[n:])
	if entryChecksum(log, extensions) != sum {
		return false
	}
	log.Extensions = extensions
	return true
}
