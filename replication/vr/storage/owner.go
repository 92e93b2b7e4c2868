package storage

import (
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/codec"
	"github.com/viewline/viewline/replication/vr"
)

const (
	ownerName = "OWNER"
	// ownerFormat is the version of the file.
	ownerFormat = 1
)

// Claim durably records the owner in a directory that has none, or checks the recorded one; see vr.Storage.
func (d *Disk) Claim(owner vr.Owner) (err error) {
	defer d.pin.ExplainResult(&err)
	if err := d.checkWritable(); err != nil {
		return err
	}
	have, err := readOwner(d.directory)
	if err != nil {
		return err
	}
	next, err := owner.Succeeds(have)
	if err != nil {
		return fmt.Errorf("storage: %s: %w", d.directory, err)
	}
	if next == have {
		return nil
	}
	d.syncs.Add(2)
	path := filepath.Join(d.directory, ownerName)
	if err := fsutil.WriteFile(path, path+temporarySuffix, encodeOwner(next), 0o600); err != nil {
		return d.fail(fmt.Errorf("storage: claim: %w", err))
	}
	return nil
}

// encodeOwner returns the bytes of the file: lines of readable text, the last of which is the CRC-32C of the others.
func encodeOwner(o vr.Owner) []byte {
	text := fmt.Sprintf("viewline owner\nformat %d\ncluster %s\ngroup %d\nreplica %d\nincarnation %d\nwitness %t\n",
		ownerFormat, hex.EncodeToString(o.Cluster[:]), o.Group, o.Replica, o.Incarnation, o.Witness)
	return fmt.Appendf(nil, "%schecksum %08x\n", text, crc32.Checksum([]byte(text), codec.Castagnoli))
}

// readOwner returns the owner of a directory, or the zero value if it has none.
func readOwner(directory string) (vr.Owner, error) {
	path := filepath.Join(directory, ownerName)
	data, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return vr.Owner{}, nil
	} else if err != nil {
		return vr.Owner{}, fmt.Errorf("storage: %w", err)
	}
	owner, err := decodeOwner(data)
	if err != nil {
		return vr.Owner{}, damagedRecord(path, "owner", err)
	}
	return owner, nil
}

// decodeOwner decodes exactly what encodeOwner writes, and refuses everything else.
func decodeOwner(data []byte) (vr.Owner, error) {
	var (
		format                      uint32
		cluster                     string
		group, replica, incarnation uint64
		sum                         uint32
		witness                     bool
	)
	_, err := fmt.Sscanf(string(data), "viewline owner\nformat %d\ncluster %s\ngroup %d\nreplica %d\nincarnation %d\nwitness %t\nchecksum %x\n",
		&format, &cluster, &group, &replica, &incarnation, &witness, &sum)
	if err != nil {
		return vr.Owner{}, codec.ErrMagic
	}
	id, err := hex.DecodeString(cluster)
	owner := vr.Owner{Group: replication.GroupID(group), Replica: replication.ReplicaID(replica), Incarnation: incarnation, Witness: witness}
	if err != nil || len(id) != len(owner.Cluster) || format != ownerFormat {
		return vr.Owner{}, fmt.Errorf("format %d, cluster %q", format, cluster)
	}
	copy(owner.Cluster[:], id)
	if string(encodeOwner(owner)) != string(data) {
		return vr.Owner{}, codec.ErrChecksum
	}
	return owner, nil
}
