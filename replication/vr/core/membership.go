package core

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// EpochNumber is the paper's epoch-number; the first epoch is 0.
type EpochNumber uint64

// addressBytesMax bounds a member's address.
const addressBytesMax = 255

// Member is one replica of an epoch.
type Member struct {
	ID ReplicaID
	// Incarnation increases each time the replica rejoins after losing its storage. It is 0 in a group's first epoch,
	// and never decreases.
	Incarnation uint64
	// Witness means that the replica stores log entries and counts in quorums, but has no state machine.
	Witness bool
	// Address is used by the transport only; empty if the transport knows the address in another way.
	Address string
}

// String returns the id, and the other fields if they are not the default.
func (m Member) String() string {
	var more []string
	if m.Incarnation > 0 {
		more = append(more, fmt.Sprintf("incarnation %d", m.Incarnation))
	}
	if m.Witness {
		more = append(more, "witness")
	}
	if more == nil {
		return fmt.Sprint(uint32(m.ID))
	}
	return fmt.Sprintf("%d(%s)", m.ID, strings.Join(more, ", "))
}

// Membership lists the replicas of an epoch, and says where the epoch began.
type Membership struct {
	Epoch EpochNumber
	// Op and Hash identify the RECONFIGURATION that started the epoch. View is the epoch's first view, one above the
	// view of that entry. All are 0 in epoch 0.
	Op   OpNumber
	View ViewNumber
	Hash Hash
	// Members are in ascending order of their ids.
	Members []Member
	// Previous are the members of the previous epoch, in ascending order.
	Previous []ReplicaID
	// LargestID is the largest id that any member ever had. A joining replica needs a larger one, so that no id is
	// reused.
	LargestID ReplicaID
}

// EncodedMembership is a Membership as it is stored and sent. Empty means unknown. It is a string so that it is
// comparable and immutable.
type EncodedMembership string

const (
	membershipVersion = 2
	// membershipHead is the size of Op, View and Hash. A RECONFIGURATION's payload lacks them, since they follow from
	// its position in the log.
	membershipHead = 24
	// flagWitness is the only flag of a member.
	flagWitness = 1
	// incarnationMax is low enough that increments cannot overflow.
	incarnationMax = 1 << 62
)

var errMembership = errors.New("vr: invalid membership")

// IDs returns the members' ids in ascending order.
func (m *Membership) IDs() []ReplicaID {
	ids := make([]ReplicaID, len(m.Members))
	for i := range m.Members {
		ids[i] = m.Members[i].ID
	}
	return ids
}

// Has reports whether a replica is a member.
func (m *Membership) Has(id ReplicaID) bool {
	_, found := m.Member(id)
	return found
}

// Member looks up a member.
func (m *Membership) Member(id ReplicaID) (Member, bool) {
	for i := range m.Members {
		if m.Members[i].ID == id {
			return m.Members[i], true
		}
	}
	return Member{}, false
}

// quorum returns f+1 of 2f+1 members, and a majority of an even number.
func (m *Membership) quorum() int { return len(m.Members)/2 + 1 }

// Encode returns the encoding of the membership.
func (m *Membership) Encode() EncodedMembership {
	data := binary.BigEndian.AppendUint64(nil, uint64(m.Op))
	data = binary.BigEndian.AppendUint64(data, uint64(m.View))
	data = binary.BigEndian.AppendUint64(data, uint64(m.Hash))
	return EncodedMembership(append(data, m.payload()...))
}

// payload returns the payload of a RECONFIGURATION: version, epoch, largest id, members with all their fields,
// previous members.
func (m *Membership) payload() []byte {
	data := binary.BigEndian.AppendUint64([]byte{membershipVersion}, uint64(m.Epoch))
	data = binary.BigEndian.AppendUint32(data, uint32(m.LargestID))
	data = append(data, byte(len(m.Members)))
	for _, member := range m.Members {
		data = binary.BigEndian.AppendUint32(data, uint32(member.ID))
		data = binary.BigEndian.AppendUint64(data, member.Incarnation)
		flags := byte(0)
		if member.Witness {
			flags = flagWitness
		}
		data = append(data, flags, byte(len(member.Address)))
		data = append(data, member.Address...)
	}
	data = append(data, byte(len(m.Previous)))
	for _, id := range m.Previous {
		data = binary.BigEndian.AppendUint32(data, uint32(id))
	}
	return data
}

// Decode decodes and checks a membership. It returns an error for anything that no correct replica writes.
func (e EncodedMembership) Decode() (Membership, error) {
	if len(e) < membershipHead {
		return Membership{}, fmt.Errorf("%w: %d bytes", errMembership, len(e))
	}
	head := []byte(e[:membershipHead])
	m, err := decodeMembership([]byte(e[membershipHead:]))
	m.Op, m.View = OpNumber(binary.BigEndian.Uint64(head)), ViewNumber(binary.BigEndian.Uint64(head[8:]))
	m.Hash = Hash(binary.BigEndian.Uint64(head[16:]))
	if err == nil && (m.Epoch == 0) != (m.Op == 0) {
		err = fmt.Errorf("%w: epoch %d begins at op-number %d", errMembership, m.Epoch, m.Op)
	}
	return m, err
}

// String returns epoch and members.
func (e EncodedMembership) String() string {
	m, err := e.Decode()
	if e == "" || err != nil {
		return fmt.Sprintf("membership of %d bytes", len(e))
	}
	return fmt.Sprintf("epoch %d from %d on: %v", m.Epoch, m.Op, m.Members)
}

// membershipAfter returns the membership of the epoch that a RECONFIGURATION starts.
func membershipAfter(e *Entry) (Membership, error) {
	m, err := decodeMembership(e.Payload)
	m.Op, m.View, m.Hash = e.Op, e.View+1, e.Hash
	if err == nil && m.Epoch == 0 {
		err = fmt.Errorf("%w: a RECONFIGURATION into epoch 0", errMembership)
	}
	return m, err
}

func decodeMembership(data []byte) (Membership, error) {
	d := membershipDecoder{data: data}
	version := d.number(1)
	m := Membership{Epoch: EpochNumber(d.number(8)), LargestID: ReplicaID(d.number(4))}
	for range d.number(1) {
		member := Member{ID: ReplicaID(d.number(4)), Incarnation: d.number(8)}
		flags := d.number(1)
		member.Witness = flags == flagWitness
		d.bad = d.bad || flags > flagWitness
		member.Address = string(d.take(int(d.number(1))))
		m.Members = append(m.Members, member)
	}
	for range d.number(1) {
		m.Previous = append(m.Previous, ReplicaID(d.number(4)))
	}
	ids := m.IDs()
	switch {
	case d.short || d.bad || len(d.data) > 0 || version != membershipVersion:
		return m, fmt.Errorf("%w: version %d in %d bytes", errMembership, version, len(data))
	case !ascending(ids) || !ascending(m.Previous) && len(m.Previous) > 0:
		return m, fmt.Errorf("%w: members %v after %v", errMembership, ids, m.Previous)
	case m.LargestID < ids[len(ids)-1] || m.Epoch > viewMax:
		return m, fmt.Errorf("%w: epoch %d, largest id %d of %v", errMembership, m.Epoch, m.LargestID, ids)
	}
	return m, m.checkMembers()
}

// checkMembers refuses invalid members, and a group without an active member.
func (m *Membership) checkMembers() error {
	for _, member := range m.Members {
		if member.Incarnation > incarnationMax {
			return fmt.Errorf("%w: incarnation %d of replica %d", errMembership, member.Incarnation, member.ID)
		}
	}
	active := len(m.active())
	if witnesses := len(m.Members) - active; witnesses > witnessesMax || active == 0 || witnesses > 0 && active > activeMax {
		return fmt.Errorf("%w: %d witnesses and %d active members", errMembership, witnesses, active)
	}
	return nil
}

// ascending reports whether the ids are valid and in ascending order.
func ascending(ids []ReplicaID) bool {
	for i, id := range ids {
		if id == 0 || i > 0 && ids[i-1] >= id {
			return false
		}
	}
	return len(ids) > 0 && len(ids) <= MembersMax
}

// without returns a copy of ids that lacks one of them.
func without(ids []ReplicaID, id ReplicaID) []ReplicaID {
	return slices.DeleteFunc(slices.Clone(ids), func(other ReplicaID) bool { return other == id })
}

// nextAfter returns the id that follows the given one, in a cycle. If ids is empty, it returns the given id.
func nextAfter(ids []ReplicaID, id ReplicaID) ReplicaID {
	if len(ids) == 0 {
		return id
	}
	return ids[(slices.Index(ids, id)+1)%len(ids)]
}

// membershipDecoder reads numbers and bytes in sequence. If the data is too short, it returns zero and sets short.
type membershipDecoder struct {
	data  []byte
	short bool
	bad   bool // the data is not valid
}

func (d *membershipDecoder) take(count int) []byte {
	if count > len(d.data) {
		d.short, d.data = true, nil
		return nil
	}
	taken := d.data[:count]
	d.data = d.data[count:]
	return taken
}

func (d *membershipDecoder) number(bytes int) uint64 {
	value := uint64(0)
	for _, b := range d.take(bytes) {
		value = value<<8 | uint64(b)
	}
	return value
}
