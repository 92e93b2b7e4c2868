package raft

import (
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication"
)

const (
	markerName   = "RAFT"
	markerFormat = 3
	// markerFormatWAL keeps out older releases, which would find no entries in raft.db.
	markerFormatWAL = 4

	markerFields = "viewline raft\nformat %d\ndurability %s\nlife %s\ncluster %s\ngroup %d\nreplica %d\nincarnation %d\n"
)

// storageState is the lifecycle state of a storage. The marker file calls it "life".
type storageState uint8

const (
	// stateFresh: no replica has used the storage.
	stateFresh storageState = iota
	// stateJoining: the replica has not acknowledged any of its group's log yet.
	stateJoining
	// stateRunning: the storage is in use, or was not shut down cleanly.
	stateRunning
	// stateClean: Close has written everything to disk. Used only with DurabilityMemory.
	stateClean
)

// String returns the name used in the marker file.
func (s storageState) String() string {
	switch s {
	case stateFresh:
		return "fresh"
	case stateJoining:
		return "joining"
	case stateRunning:
		return "running"
	default:
		return "clean"
	}
}

// marker is the content of a text file that records a directory's owner, durability and state.
type marker struct {
	wal        bool // the log is in segments
	durability Durability
	state      storageState
	cluster    [16]byte
	group      replication.GroupID
	replica    replication.ReplicaID // 0: no owner yet
	// incarnation is the owner's incarnation.
	incarnation uint64
}

func (m marker) encode() []byte {
	format := markerFormat
	if m.wal {
		format = markerFormatWAL
	}
	text := fmt.Sprintf(markerFields,
		format, m.durability, m.state, hex.EncodeToString(m.cluster[:]), m.group, m.replica, m.incarnation)
	return fmt.Appendf(nil, "%schecksum %08x\n", text, crc32.Checksum([]byte(text), castagnoli))
}

// decodeMarker decodes exactly what encode writes, and refuses everything else.
func decodeMarker(data []byte) (marker, error) {
	var format, group, replica, sum uint32
	var durability, was, cluster string
	var incarnation uint64
	_, err := fmt.Sscanf(string(data), markerFields+"checksum %x\n",
		&format, &durability, &was, &cluster, &group, &replica, &incarnation, &sum)
	if err != nil {
		return marker{}, errors.New("not a marker file")
	}
	m := marker{group: replication.GroupID(group), replica: replication.ReplicaID(replica), incarnation: incarnation}
	if m.durability, err = ParseDurability(durability); err != nil {
		return marker{}, err
	}
	m.wal = format == markerFormatWAL && m.durability == DurabilitySync
	id, err := hex.DecodeString(cluster)
	if err != nil || len(id) != len(m.cluster) || format != markerFormat && !m.wal {
		return marker{}, fmt.Errorf("format %d, cluster %q", format, cluster)
	}
	copy(m.cluster[:], id)
	for m.state < stateClean && m.state.String() != was {
		m.state++
	}
	if string(m.encode()) != string(data) {
		return marker{}, errors.New("checksum mismatch")
	}
	return m, nil
}

// readMarker reads a directory's marker file. It returns os.ErrNotExist if there is none.
func readMarker(directory string) (marker, error) {
	path := filepath.Join(directory, markerName)
	data, err := os.ReadFile(path)
	if err != nil {
		return marker{}, err
	}
	m, err := decodeMarker(data)
	if err != nil {
		return marker{}, fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
	}
	return m, nil
}

// writeMarker replaces the marker file atomically and durably.
func writeMarker(directory string, m marker) error {
	path := filepath.Join(directory, markerName)
	return fsutil.WriteFile(path, path+temporarySuffix, m.encode(), 0o600)
}
