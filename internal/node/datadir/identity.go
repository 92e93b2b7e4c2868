package datadir

import (
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

// The formats of a data directory. A release refuses a directory whose format it does not support.
const (
	// FormatFirst is supported by all releases.
	FormatFirst = 1
	// FormatNewest is the latest format of a shard's directory. It equals the format of its log.
	FormatNewest = 10
	// FormatMoves and FormatMovesCoordinator let slots move. Only enabling moves selects them.
	// A shard's later formats do not include FormatMoves; see Directory.MovesEnabled.
	FormatMoves            = 7
	FormatMovesCoordinator = 8
	// FormatNewestCoordinator is the latest format of the coordinator's directory, apart from FormatMovesCoordinator.
	FormatNewestCoordinator = 7
)

// CoordinatorGroup is the id of the coordinator's group.
const CoordinatorGroup = 0

// newestFormat returns the newest format of a group's directories that this program knows.
func newestFormat(group uint32) uint32 {
	if group == CoordinatorGroup {
		return FormatMovesCoordinator
	}
	return FormatNewest
}

// identityBytesMax is larger than any identity file.
const identityBytesMax = 1024

// castagnoli is the table of CRC-32C.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Identity is the content of IDENTITY: the replica that owns a directory, and the format of its data.
type Identity struct {
	// Format never decreases. 0 means FormatFirst.
	Format  uint32
	Cluster [16]byte
	Group   uint32
	Replica uint32 // not 0
	// Incarnation distinguishes this data directory from earlier ones of the same replica, whose data was lost.
	Incarnation uint64
	// Fenced is set if the group was migrated without the confirmation of all members. One of them may still run a
	// release that would misread the log, so no release up to 1.4.0 may open the directory.
	Fenced bool
}

// fenceNote follows the format of a fenced directory. It makes 1.4.0 refuse the directory, with an error that quotes
// it. Otherwise 1.4.0 could open the directory, and pass its log on to an even older release.
const fenceNote = " (needs release 1.5.0)"

func (i Identity) validate() error {
	if newest := newestFormat(i.Group); i.Format > newest {
		return fmt.Errorf("%w: format %d, the newest that this program knows is %d: use a newer release", ErrIdentity, i.Format, newest)
	}
	if i.Cluster == [16]byte{} {
		return fmt.Errorf("%w: no cluster", ErrIdentity)
	}
	if i.Replica == 0 {
		return fmt.Errorf("%w: replica 0", ErrIdentity)
	}
	return nil
}

// encode returns the content of the file: lines of text that an operator can read, the last of which is the CRC-32C
// of the others.
func (i Identity) encode() []byte {
	format := fmt.Sprint(max(i.Format, FormatFirst))
	if i.Fenced {
		format += fenceNote
	}
	text := fmt.Sprintf("viewline identity\nformat %s\ncluster %s\ngroup %d\nreplica %d\nincarnation %d\n",
		format, hex.EncodeToString(i.Cluster[:]), i.Group, i.Replica, i.Incarnation)
	return withChecksum(text)
}

func withChecksum(text string) []byte {
	return fmt.Appendf(nil, "%schecksum %08x\n", text, crc32.Checksum([]byte(text), castagnoli))
}

// hasValidChecksum reports whether the last line of a file is the checksum of the others, whatever they mean.
func hasValidChecksum(data []byte) bool {
	end := strings.LastIndex(string(data), "checksum ")
	return end >= 0 && string(withChecksum(string(data[:end]))) == string(data)
}

// decodeIdentity accepts only the exact output of encode. Every error is an ErrIdentity.
func decodeIdentity(data []byte) (Identity, error) {
	if len(data) > identityBytesMax {
		return Identity{}, fmt.Errorf("%w: %d bytes", ErrIdentity, len(data))
	}
	lines := strings.Split(string(data), "\n")
	if len(lines) != 8 || lines[0] != "viewline identity" || lines[7] != "" {
		return Identity{}, fmt.Errorf("%w: unrecognized content", ErrIdentity)
	}
	var fields [5]string
	for at, name := range []string{"format", "cluster", "group", "replica", "incarnation"} {
		value, found := strings.CutPrefix(lines[at+1], name+" ")
		if !found {
			return Identity{}, fmt.Errorf("%w: line %d does not start with %s", ErrIdentity, at+2, name)
		}
		fields[at] = value
	}
	i, err := parseIdentity(fields)
	if err != nil {
		return Identity{}, err
	}
	// Numbers have only one valid form, and the checksum covers exactly these bytes, so any difference means damage.
	if string(i.encode()) != string(data) {
		return Identity{}, fmt.Errorf("%w: checksum mismatch or noncanonical content", ErrIdentity)
	}
	return i, i.validate()
}

func parseIdentity(fields [5]string) (i Identity, err error) {
	number := func(text string, bits int) uint64 {
		value, problem := strconv.ParseUint(text, 10, bits)
		if problem != nil && err == nil {
			err = fmt.Errorf("%w: %w", ErrIdentity, problem)
		}
		return value
	}
	format, fenced := strings.CutSuffix(fields[0], fenceNote)
	i = Identity{
		Fenced:      fenced,
		Format:      uint32(number(format, 32)),
		Group:       uint32(number(fields[2], 32)),
		Replica:     uint32(number(fields[3], 32)),
		Incarnation: number(fields[4], 64),
	}
	if err == nil {
		err = Identity{Format: i.Format, Cluster: [16]byte{1}, Group: i.Group, Replica: 1}.validate()
	}
	if err != nil {
		return Identity{}, err
	}
	cluster, err := hex.DecodeString(fields[1])
	if err != nil || len(cluster) != len(i.Cluster) {
		return Identity{}, fmt.Errorf("%w: cluster %q", ErrIdentity, fields[1])
	}
	copy(i.Cluster[:], cluster)
	return i, nil
}
