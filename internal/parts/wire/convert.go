package wire

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/placement"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// ErrMalformed matches every error of this package except *txn.LimitError.
var ErrMalformed = errors.New("wire: malformed message")

func malformed(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, arguments...))
}

// ID converts a transaction id to its message.
func ID(id txn.TxnID) *pb.TxnID {
	return new(idMessage).set(id)
}

// idMessage is the message of an id, with the memory of its clerk.
type idMessage struct {
	message pb.TxnID
	clerk   txn.ClerkID
}

func (m *idMessage) set(id txn.TxnID) *pb.TxnID {
	m.clerk, m.message = id.Clerk, pb.TxnID{Clerk: m.clerk[:], Sequence: id.Sequence, Home: uint32(id.Home)}
	return &m.message
}

// ParseID parses a transaction id: a 16-byte clerk id and a home shard.
func ParseID(message *pb.TxnID) (txn.TxnID, error) {
	id := txn.TxnID{Sequence: message.GetSequence(), Home: txn.ShardID(message.GetHome())}
	if len(message.GetClerk()) != len(id.Clerk) {
		return txn.TxnID{}, malformed("clerk id has %d bytes, want %d", len(message.GetClerk()), len(id.Clerk))
	}
	if id.Home == 0 {
		return txn.TxnID{}, malformed("a transaction has no home shard")
	}
	copy(id.Clerk[:], message.GetClerk())
	return id, nil
}

// Attempt converts an attempt to its message.
func Attempt(a txn.Attempt) *pb.Attempt {
	return new(attemptMessage).set(a)
}

// attemptMessage is the message of an attempt, with the memory of its id.
type attemptMessage struct {
	message pb.Attempt
	id      idMessage
}

func (m *attemptMessage) set(a txn.Attempt) *pb.Attempt {
	m.message.Id, m.message.Number, m.message.Timestamp = m.id.set(a.ID), a.Number, uint64(a.TS)
	return &m.message
}

// ParseAttempt parses an attempt: a valid id, a number of at least 1, and a timestamp.
func ParseAttempt(message *pb.Attempt) (txn.Attempt, error) {
	id, err := ParseID(message.GetId())
	if err != nil {
		return txn.Attempt{}, err
	}
	if message.GetNumber() == 0 {
		return txn.Attempt{}, malformed("an attempt has number 0")
	}
	if message.GetTimestamp() == 0 {
		return txn.Attempt{}, malformed("an attempt has no timestamp")
	}
	return txn.Attempt{ID: id, Number: message.GetNumber(), TS: txn.Timestamp(message.GetTimestamp())}, nil
}

// Verdict converts a shard's verdict to its message.
func Verdict(v txn.Verdict) *pb.Verdict {
	message := &pb.Verdict{
		Status: pb.Status(v.Status), Reason: pb.Reason(v.Reason), Shard: uint32(v.Shard), View: v.View, Op: uint64(v.Op),
		Timestamp: uint64(v.Attempt.TS), Attempt: v.Attempt.Number, Participants: Shards(v.Participants),
	}
	for _, oid := range v.OIDs {
		message.Oids = append(message.Oids, []byte(oid))
	}
	if v.Other != (txn.Attempt{}) {
		message.Other = Attempt(v.Other)
	}
	return message
}

// ParseVerdict parses a shard's verdict on an attempt of the transaction with the given id.
func ParseVerdict(message *pb.Verdict, id txn.TxnID) (txn.Verdict, error) {
	v := txn.Verdict{
		Status: txn.Status(message.GetStatus()), Reason: txn.Reason(message.GetReason()), Shard: txn.ShardID(message.GetShard()),
		View: message.GetView(), Op: txn.OpNumber(message.GetOp()), Participants: ParseShards(message.GetParticipants()),
		Attempt: txn.Attempt{ID: id, Number: message.GetAttempt(), TS: txn.Timestamp(message.GetTimestamp())},
	}
	// The message's enums are wider than our types, so check their ranges.
	if status, reason := message.GetStatus(), message.GetReason(); status <= 0 || status > pb.Status(txn.StatusForgotten) ||
		reason < 0 || reason > pb.Reason(txn.ReasonMax) {
		return txn.Verdict{}, malformed("invalid verdict: status %d, reason %d", message.GetStatus(), message.GetReason())
	}
	for _, oid := range message.GetOids() {
		v.OIDs = append(v.OIDs, string(oid))
	}
	if message.GetOther() != nil {
		other, err := ParseAttempt(message.GetOther())
		if err != nil {
			return txn.Verdict{}, err
		}
		v.Other = other
	}
	return v, nil
}

// Slots converts a list of slots.
func Slots(slots []uint16) []uint32 { return toUint32s(slots) }

// Shards converts a list of shards.
func Shards(shards []txn.ShardID) []uint32 { return toUint32s(shards) }

func toUint32s[T ~uint16 | ~uint32](numbers []T) []uint32 {
	if len(numbers) == 0 {
		return nil
	}
	message := make([]uint32, len(numbers))
	for i, number := range numbers {
		message[i] = uint32(number)
	}
	return message
}

// ParseShards converts a list of shards. The caller must check the list.
func ParseShards(message []uint32) []txn.ShardID {
	if len(message) == 0 {
		return nil
	}
	shards := make([]txn.ShardID, len(message))
	for i, shard := range message {
		shards[i] = txn.ShardID(shard)
	}
	return shards
}

// ResponseLimit is the LimitName of an error that reports a read whose values exceed one response.
const ResponseLimit = "bytes of a read's values"

// WatchLimit is the prefix of the LimitName of an error that reports too many waiting watch requests.
const WatchLimit = "watch requests"

// ChangePosition returns the position of a change. The position of nil precedes all changes.
func ChangePosition(change *pb.Change) txn.ChangePosition {
	return txn.ChangePosition{TS: txn.Timestamp(change.GetTimestamp()), Expired: change.GetExpired(), OID: string(change.GetOid())}
}

// Placement converts a placement plan to its message. It returns nil for placement by hash.
func Placement(plan *placement.Plan) *pb.Placement {
	if plan.ByHash() {
		return nil
	}
	message := &pb.Placement{Tags: plan.Tags}
	for _, split := range plan.Splits {
		message.Splits = append(message.Splits, []byte(split))
	}
	for _, pin := range plan.Pins {
		message.Pins = append(message.Pins, &pb.Pin{Oid: []byte(pin.OID), Slot: uint32(pin.Slot)})
	}
	return message
}

// Technique returns the technique of a shard map with the given plan.
func Technique(plan *placement.Plan) pb.Technique {
	switch {
	case plan.ByHash():
		return pb.Technique_TECHNIQUE_HASH
	case plan.Tags:
		return pb.Technique_TECHNIQUE_TAGS
	default:
		return pb.Technique_TECHNIQUE_NAMES
	}
}

// ParsePlacement parses and validates a placement plan. A nil message means placement by hash; an empty one is invalid.
func ParsePlacement(message *pb.Placement) (plan placement.Plan, err error) {
	if message == nil {
		return plan, nil
	}
	plan.Tags = message.GetTags()
	for _, split := range message.GetSplits() {
		plan.Splits = append(plan.Splits, string(split))
	}
	for _, pin := range message.GetPins() {
		slot := min(pin.GetSlot(), placement.SlotCount) // out of range, so Validate rejects it
		plan.Pins = append(plan.Pins, placement.Pin{OID: string(pin.GetOid()), Slot: uint16(slot)})
	}
	if plan.ByHash() {
		return placement.Plan{}, malformed("a placement without splits, pins or tags")
	}
	if err := plan.Validate(); err != nil {
		return placement.Plan{}, malformed("%v", err)
	}
	return plan, nil
}

// User converts a user to the wire format.
func User(u *grants.User) *pb.User {
	message := &pb.User{Name: u.Name}
	for _, grant := range u.Grants {
		message.Grants = append(message.Grants, &pb.UserGrant{Right: pb.UserRight(grant.Right), Prefix: []byte(grant.Prefix)})
	}
	for _, token := range u.Tokens {
		message.Tokens = append(message.Tokens, &pb.UserToken{Hash: token.Hash[:], Ends: token.Ends})
	}
	return message
}

// ParseUser is the reverse of User. Every error is a grants.ErrUser or grants.ErrGrant.
func ParseUser(message *pb.User) (grants.User, error) {
	user := grants.User{Name: message.GetName()}
	for _, grant := range message.GetGrants() {
		if grant.GetRight() < 0 || grant.GetRight() > pb.UserRight_USER_RIGHT_ADMINISTER {
			return user, fmt.Errorf("%w: right %d", grants.ErrGrant, grant.GetRight())
		}
		user.Grants = append(user.Grants, grants.Grant{Right: grants.Right(grant.GetRight()), Prefix: string(grant.GetPrefix())})
	}
	for _, token := range message.GetTokens() {
		if len(token.GetHash()) != sha256.Size {
			return user, fmt.Errorf("%w: a token's hash has %d bytes", grants.ErrUser, len(token.GetHash()))
		}
		user.Tokens = append(user.Tokens, grants.Token{Hash: [sha256.Size]byte(token.GetHash()), Ends: token.GetEnds()})
	}
	return user, user.Validate()
}

// Users converts a table to the wire format.
func Users(table *grants.Table) *pb.UsersResponse {
	message := &pb.UsersResponse{Version: table.Version()}
	users := table.Users()
	for i := range users {
		message.Users = append(message.Users, User(&users[i]))
	}
	return message
}

// ParseUsers is the reverse of Users. Every error is a grants.ErrUser or grants.ErrGrant.
func ParseUsers(message *pb.UsersResponse) (*grants.Table, error) {
	var users []grants.User
	for _, each := range message.GetUsers() {
		user, err := ParseUser(each)
		if err != nil {
			return nil, err
		}
		users = append(users, user)
	}
	return grants.NewTable(message.GetVersion(), users)
}

// ChangeUser converts a change to the wire format.
func ChangeUser(change *grants.Change) *pb.ChangeUserRequest {
	return &pb.ChangeUserRequest{Seen: change.Seen, User: User(&change.User), Remove: change.Remove}
}

// ParseChangeUser is the reverse of ChangeUser. Every error is a grants.ErrUser or grants.ErrGrant.
func ParseChangeUser(message *pb.ChangeUserRequest) (grants.Change, error) {
	user, err := ParseUser(message.GetUser())
	return grants.Change{Seen: message.GetSeen(), User: user, Remove: message.GetRemove()}, err
}
