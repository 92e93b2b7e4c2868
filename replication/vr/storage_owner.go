package vr

import (
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/viewline/viewline/replication"
)

// Owner identifies the replica that a storage belongs to.
type Owner struct {
	// Cluster is Options.Cluster. All zero means unspecified.
	Cluster     [16]byte
	Group       replication.GroupID
	Replica     replication.ReplicaID
	Incarnation uint64
	// Witness means that the owner is a witness, whose checkpoints have no state.
	Witness bool
}

// String describes the owner with all its fields.
func (o Owner) String() string {
	text := fmt.Sprintf("replica %d of group %d in incarnation %d", o.Replica, o.Group, o.Incarnation)
	if o.Witness {
		text += ", a witness,"
	}
	if o.Cluster != [16]byte{} {
		text += " of cluster " + hex.EncodeToString(o.Cluster[:])
	}
	return text
}

// ErrOwner matches every OwnerError (errors.Is).
var ErrOwner = errors.New("vr: the storage belongs to another replica")

// OwnerError means that a replica was opened with the storage of another replica, or of a later incarnation of itself.
// The promises recorded there are not its own. Nothing was read or changed.
type OwnerError struct {
	// Have is the owner of the storage, Want the replica that was to be opened.
	Have, Want Owner
}

// Error names both owners.
func (e *OwnerError) Error() string {
	return fmt.Sprintf("%v: it belongs to %v, not to %v", ErrOwner, e.Have, e.Want)
}

// Is makes every OwnerError match ErrOwner.
func (e *OwnerError) Is(target error) bool { return target == ErrOwner }

// Succeeds decides, for Storage.Claim, whether o may take over a storage that belongs to have; the zero value means no
// owner yet. It returns the owner to record, or an *OwnerError. A later incarnation of the same replica may reuse the
// data, because it participates only after its group has admitted it. An earlier incarnation may not. A witness has no
// state, so a witness and an active replica cannot use each other's storage.
func (o Owner) Succeeds(have Owner) (Owner, error) {
	if have == (Owner{}) {
		return o, nil
	}
	wanted := o
	if have.Cluster == [16]byte{} || o.Cluster == [16]byte{} {
		// If either side does not name its cluster, the clusters are not compared.
		wanted.Cluster = have.Cluster
		if wanted.Cluster == [16]byte{} {
			wanted.Cluster = o.Cluster
		}
	}
	same := wanted.Group == have.Group && wanted.Replica == have.Replica && wanted.Witness == have.Witness &&
		(wanted.Cluster == have.Cluster || have.Cluster == [16]byte{})
	if !same || wanted.Incarnation < have.Incarnation {
		return Owner{}, &OwnerError{Have: have, Want: o}
	}
	return wanted, nil
}

// owner returns the owner that the storage must have.
func (o Options) owner() Owner {
	return Owner{Cluster: o.Cluster, Group: o.Group, Replica: o.Self, Incarnation: o.Incarnation, Witness: o.isWitness()}
}
