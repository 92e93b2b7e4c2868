package raft

import (
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/fsutil"
	"github.com/viewline/viewline/replication"
)

const (
	markName   = "RAFT"
	markFormat = 3
)

// life is the state in which a storage was last left.
type life uint8

const (
	// lifeFresh: it was never used by a replica.
	lifeFresh life = iota
	// lifeJoining: it is or was used by a replica that has not received anything of its group's log yet.
	lifeJoining
	// lifeRunning: it is in use by a replica, or was not ended cleanly.
	lifeRunning
	// lifeClean: the replica ended with Close and has written everything; with DurabilityMemory only.
	lifeClean
)

// String returns the name used in the mark.
func (l life) String() string {
	switch l {
	case lifeFresh:
		return "fresh"
	case lifeJoining:
		return "joining"
	case lifeRunning:
		return "running"
	default:
		return "clean"
	}
}

// mark records the owner of a directory, and how its log is kept. It is a file of readable text.
type mark struct {
	durability Durability
	life       life
	cluster    [16]byte
	group      replication.GroupID
	replica    replication.ReplicaID // 0: no owner yet
	// incarnation is the owner's incarnation.
	incarnation uint64
}

func (m mark) encode() []byte {
	text := fmt.Sprintf("viewline raft\nformat %d\ndurability %s\nlife %s\ncluster %s\ngroup %d\nreplica %d\nincarnation %d\n",
		markFormat, m.durability, m.life, hex.EncodeToString(m.cluster[:]), m.group, m.replica, m.incarnation)
	return fmt.Appendf(nil, "%schecksum %08x\n", text, crc32.Checksum([]byte(text), castagnoli))
}

// decodeMark decodes exactly what encode writes, and refuses everything else.
func decodeMark(data []byte) (mark, error) {
	var format, group, replica, sum uint32
	var durability, was, cluster string
	var incarnation uint64
	_, err := fmt.Sscanf(string(data), "viewline raft\nformat %d\ndurability %s\nlife %s\ncluster %s\ngroup %d\nreplica %d\nincarnation %d\nchecksum %x\n",
		&format, &durability, &was, &cluster, &group, &replica, &incarnation, &sum)
	if err != nil {
		return mark{}, errors.New("not a mark")
	}
	m := mark{group: replication.GroupID(group), replica: replication.ReplicaID(replica), incarnation: incarnation}
	if m.durability, err = ParseDurability(durability); err != nil {
		return mark{}, err
	}
	id, err := hex.DecodeString(cluster)
	if err != nil || len(id) != len(m.cluster) || format != markFormat {
		return mark{}, fmt.Errorf("format %d, cluster %q", format, cluster)
	}
	copy(m.cluster[:], id)
	for m.life < lifeClean && m.life.String() != was {
		m.life++
	}
	if string(m.encode()) != string(data) {
		return mark{}, errors.New("it does not have its checksum")
	}
	return m, nil
}

// readMark reads a directory's mark; os.ErrNotExist if there is none.
func readMark(directory string) (mark, error) {
	path := filepath.Join(directory, markName)
	data, err := os.ReadFile(path)
	if err != nil {
		return mark{}, err
	}
	m, err := decodeMark(data)
	if err != nil {
		return mark{}, fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
	}
	return m, nil
}

// writeMark durably writes the mark, completely or not at all.
func writeMark(directory string, m mark) error {
	path := filepath.Join(directory, markName)
	return fsutil.WriteFile(path, path+temporarySuffix, m.encode(), 0o600)
}
