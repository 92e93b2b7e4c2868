package roles

import (
	"errors"
	"fmt"
	"strings"

	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/keys"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// DeniedError names the user, the denied operation, and the grant that would allow it.
type DeniedError struct {
	User, What string
	Grant      string // the arguments of `viewline user grant USER`, quoted for a shell
	Unknown    bool   // the cluster has no such user yet
}

// Error has the command that an administrator needs.
func (e *DeniedError) Error() string {
	text := fmt.Sprintf("user %s may not %s", e.User, e.What)
	command := "grant"
	if e.Unknown {
		command = "add"
	}
	if e.Grant != "" {
		text += fmt.Sprintf(" (viewline user %s %s %s)", command, e.User, e.Grant)
	}
	return text
}

// Check returns a *DeniedError if a user's rights do not cover a request as a whole. Another error means that the request is malformed.
// rights are nil for a user whom the cluster does not know.
func Check(user string, rights *grants.Rights, request *pb.Request) error {
	err := allow(user, rights, request)
	if denied := (*DeniedError)(nil); errors.As(err, &denied) {
		denied.Unknown = rights == nil
	}
	return err
}

func allow(user string, rights *grants.Rights, request *pb.Request) error {
	role := OfRequest(request)
	switch {
	case rights.Administers() && role != OnlyNode && role != Unstated, role == Known:
		return nil
	case role == Granted:
		return (&check{user: user, rights: rights}).request(request)
	case role == Administrator:
		return &DeniedError{User: user, What: administrativeAction(request), Grant: "administer"}
	default:
		return &DeniedError{User: user, What: "do what only nodes do"}
	}
}

func administrativeAction(request *pb.Request) string {
	switch request.GetBody().(type) {
	case *pb.Request_Users, *pb.Request_ChangeUser:
		return "see or change the users"
	case *pb.Request_ChangeSlots:
		return "change the shards"
	case *pb.Request_Sample:
		return "measure the shards"
	default:
		return "see or change the nodes and their tokens"
	}
}

type check struct {
	user   string
	rights *grants.Rights
}

func (c *check) request(request *pb.Request) error {
	switch body := request.GetBody().(type) {
	case *pb.Request_Read:
		if err := c.reads(body.Read.GetCompared()); err != nil {
			return err
		}
		return c.reads(body.Read.GetOids())
	case *pb.Request_Snapshot:
		return c.reads(body.Snapshot.GetOids())
	case *pb.Request_Scan:
		return c.readsRange(body.Scan.GetFrom(), body.Scan.GetTo())
	case *pb.Request_Watch:
		for _, names := range body.Watch.GetRanges() {
			if err := c.readsRange(names.GetFrom(), names.GetTo()); err != nil {
				return err
			}
		}
		return nil
	case *pb.Request_PrepareTxn, *pb.Request_PrepareNow, *pb.Request_CommitOnePhase, *pb.Request_CommitNow:
		return c.transaction(wire.TransactionOf(request))
	case *pb.Request_CommitTxn:
		return c.owns(body.CommitTxn.GetAttempt().GetId())
	case *pb.Request_AbortTxn:
		return c.owns(body.AbortTxn.GetAttempt().GetId())
	case *pb.Request_Fence:
		return c.owns(body.Fence.GetAttempt().GetId())
	case *pb.Request_EndTxn:
		return c.owns(body.EndTxn.GetIds()...)
	case *pb.Request_Reserve: // it names no keys, and affects only the stream's own reservation
		return nil
	case *pb.Request_Lock:
		return c.locks(body.Lock)
	default:
		return &DeniedError{User: c.user, What: "send such a request"}
	}
}

func (c *check) reads(oids [][]byte) error {
	for _, oid := range oids {
		if !c.rights.Reads(oid) {
			return c.denied(grants.Read, string(oid))
		}
	}
	return nil
}

// locks requires the right to write the keys that are locked exclusively, and to read the others and those that the
// request reads.
func (c *check) locks(request *pb.LockRequest) error {
	shared, exclusive := request.GetShared(), request.GetExclusive()
	for i, oid := range exclusive {
		if !c.rights.Writes(oid) {
			return c.denied(grants.Write, string(oid))
		}
		if uint64(len(shared)+i) < uint64(request.GetReads()) && !c.rights.Reads(oid) {
			return c.denied(grants.Read, string(oid))
		}
	}
	return c.reads(shared)
}

func (c *check) readsRange(from, to []byte) error {
	if c.rights.ReadsRange(from, to) {
		return nil
	}
	common := 0
	for common < min(len(from), len(to)) && from[common] == to[common] {
		common++
	}
	prefix, what := string(from[:common]), fmt.Sprintf("read all keys from %s to %s", describe(string(from)), describe(string(to)))
	switch {
	case txn.Successor(string(from)) == string(to):
		return c.denied(grants.Read, string(from))
	case grants.IsPrefix(string(from), string(to)):
		prefix, what = string(from), "read all keys that begin with "+describe(string(from))
	case common > 0 && len(from) <= common+1 && string(to[common:]) == "\xff" && strings.Trim(string(from[common:]), "\x00") == "": // keys.Prefix, keys.Range
		what = "read all keys that begin with " + describe(prefix)
	case len(from)+len(to) == 0:
		what = "read all keys"
	case len(to) == 0:
		what = fmt.Sprintf("read all keys from %s on", describe(string(from)))
	}
	needed := []grants.Grant{{Right: grants.Read, Prefix: prefix}}
	if !grants.NewRights(needed).ReadsRange(from, to) { // the prefix is a tuple, and the range is not limited to whole elements
		what += ", byte for byte; a grant for a tuple covers the range of keys.Prefix"
		needed = append(needed, grants.Grant{Right: grants.Read, Prefix: prefix + "\xff"})
	}
	return &DeniedError{User: c.user, What: what, Grant: grantText(needed...)}
}

// transaction parses the message as the shard does: mostly it is still encoded.
func (c *check) transaction(message *pb.Transaction) error {
	t, err := wire.ParseTransaction(message)
	if err != nil {
		return err
	}
	if grants.OwnerOf(t.ID.Clerk) != grants.Owner(c.user) {
		return c.foreign(t.ID)
	}
	for i := range t.Reads {
		if !c.rights.Reads([]byte(t.Reads[i].OID)) {
			return c.denied(grants.Read, t.Reads[i].OID)
		}
	}
	for i := range t.Conditions {
		if !c.rights.Reads([]byte(t.Conditions[i].OID)) {
			return c.denied(grants.Read, t.Conditions[i].OID)
		}
	}
	for i := range t.Writes {
		if !c.rights.Writes([]byte(t.Writes[i].OID)) {
			return c.denied(grants.Write, t.Writes[i].OID)
		}
	}
	for i := range t.Ranges {
		if err := c.readsRange([]byte(t.Ranges[i].From), []byte(t.Ranges[i].To)); err != nil {
			return err
		}
	}
	return nil
}

// owns rejects the ids of other users' transactions, which a user can learn from verdicts.
func (c *check) owns(ids ...*pb.TxnID) error {
	for _, message := range ids {
		id, err := wire.ParseID(message)
		if err != nil {
			return err
		}
		if grants.OwnerOf(id.Clerk) != grants.Owner(c.user) {
			return c.foreign(id)
		}
	}
	return nil
}

func (c *check) foreign(id txn.TxnID) error {
	return &DeniedError{User: c.user, What: fmt.Sprintf("decide about transaction %x of another user", id.Clerk), Grant: "administer"}
}

func (c *check) denied(right grants.Right, oid string) error {
	verb := "read"
	if right == grants.Write {
		verb = "write"
	}
	return &DeniedError{User: c.user, What: verb + " " + describe(oid), Grant: grantText(grants.Grant{Right: right, Prefix: parent(oid)})}
}

// parent returns the prefix to suggest for a key: a tuple without its last element, or a path up to its last slash. If there is no such
// part, it is the key itself.
func parent(key string) string {
	if _, is := keytext.Tuple(key); is {
		tuple, _ := keys.Unpack(key) // neither this nor Pack fails for a tuple
		prefix, _ := keys.Pack(tuple[:max(1, len(tuple)-1)]...)
		return prefix
	}
	if at := strings.LastIndexByte(key, '/'); at >= 0 {
		return key[:at+1]
	}
	return key
}

// describe returns the beginning of a key for a message.
func describe(key string) string {
	if text, is := keytext.Tuple(key); is && len(text) <= 200 {
		return text
	}
	return fmt.Sprintf("%.100q", key)
}

// grantText returns the arguments that give these grants, for a shell. They mean the same whatever VIEWLINE_KEY_FORMAT says.
func grantText(needed ...grants.Grant) string {
	flag, words := "", make([]string, len(needed))
	for i, grant := range needed {
		grant.Prefix = grant.Prefix[:min(len(grant.Prefix), grants.PrefixBytesMax)]
		if !keytext.IsLiteral(grant.Prefix) {
			flag, grant.Prefix = "--key-format text ", keytext.Format(grant.Prefix)
		}
		words[i] = keytext.ShellQuote(grant.String())
	}
	return flag + strings.Join(words, " ")
}
