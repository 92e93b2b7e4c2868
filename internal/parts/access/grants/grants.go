// Package grants defines the users of a cluster and their permissions. It has no side effects. The coordinator
// replicates a Table, and each node authorizes requests with its Copy.
package grants

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

// Right is what a Grant allows.
type Right uint8

// The rights. Their numbers are part of the wire format.
const (
	// Read permits reading the keys with the prefix.
	Read Right = 1
	// Write permits reading and writing them.
	Write Right = 2
	// Administer allows everything. It has no prefix.
	Administer Right = 3
)

// ErrGrant means that a grant is malformed.
var ErrGrant = errors.New("no such grant")

// Grant is one permission.
type Grant struct {
	Right  Right
	Prefix string
}

// String returns the text that Parse reads.
func (g Grant) String() string {
	switch g.Right {
	case Read:
		return "read:" + g.Prefix
	case Write:
		return "write:" + g.Prefix
	case Administer:
		return "administer"
	default:
		return fmt.Sprintf("right %d", g.Right)
	}
}

// Parse parses read:PREFIX, write:PREFIX or administer. An empty prefix covers all keys.
func Parse(text string) (Grant, error) {
	right, prefix, split := strings.Cut(text, ":")
	grant := Grant{Prefix: prefix}
	switch {
	case split && right == "read":
		grant.Right = Read
	case split && right == "write":
		grant.Right = Write
	case text == "administer":
		grant.Right = Administer
	default:
		return Grant{}, fmt.Errorf("%w: %.100q; valid grants are read:PREFIX, write:PREFIX and administer", ErrGrant, text)
	}
	return grant, grant.validate()
}

func (g Grant) validate() error {
	switch {
	case g.Right < Read || g.Right > Administer:
		return fmt.Errorf("%w: right %d", ErrGrant, g.Right)
	case g.Right == Administer && g.Prefix != "":
		return fmt.Errorf("%w: administer has no prefix", ErrGrant)
	case len(g.Prefix) > PrefixBytesMax:
		return fmt.Errorf("%w: a prefix has %d bytes, at most %d", ErrGrant, len(g.Prefix), PrefixBytesMax)
	}
	return nil
}

func (g Grant) compare(other Grant) int {
	if g.Right != other.Right {
		return int(g.Right) - int(other.Right)
	}
	return strings.Compare(g.Prefix, other.Prefix)
}

// Rights is one user's grants, indexed for fast checks. It is immutable; nil allows nothing.
type Rights struct {
	administers bool
	read, write ranges
}

// NewRights returns the rights of these grants.
func NewRights(grants []Grant) *Rights {
	r := &Rights{}
	var read, write []txn.Range
	for _, grant := range grants {
		switch grant.Right {
		case Administer:
			r.administers = true
		case Write:
			read, write = append(read, grant.Range()), append(write, grant.Range())
		case Read:
			read = append(read, grant.Range())
		}
	}
	r.read, r.write = merge(read), merge(write)
	return r
}

// Administers reports whether they allow everything.
func (r *Rights) Administers() bool { return r != nil && r.administers }

// Reads reports whether a key may be read.
func (r *Rights) Reads(oid []byte) bool { return r != nil && (r.administers || r.read.cover(oid)) }

// Writes reports whether a key may be written.
func (r *Rights) Writes(oid []byte) bool { return r != nil && (r.administers || r.write.cover(oid)) }

// WritesAny reports whether there is a key that may be written.
func (r *Rights) WritesAny() bool { return r != nil && (r.administers || len(r.write) > 0) }

// ReadsRange reports whether every possible key in [from, to) may be read. An empty to means no upper bound.
func (r *Rights) ReadsRange(from, to []byte) bool {
	return r != nil && (r.administers || r.read.coverRange(string(from), string(to)))
}

// Range returns the keys that the grant covers: those that begin with its prefix. A prefix that is a tuple of package keys matches by
// whole elements. That differs from matching bytes if its last element has a terminator, which followed by 0xff is an escaped NUL: the
// grant for ("acme") must not cover ("acme\x00x").
func (g Grant) Range() txn.Range {
	if tuple, err := keys.Unpack(g.Prefix); err == nil && len(tuple) > 0 {
		switch tuple[len(tuple)-1].(type) {
		case string, []byte, keys.Tuple:
			return txn.Range{From: g.Prefix, To: g.Prefix + "\xff"}
		}
	}
	return txn.Prefix(g.Prefix)
}

// ranges are ascending, and neither overlap nor touch. So only the last one that begins at or before a key can hold it.
type ranges []txn.Range

func merge(all []txn.Range) (merged ranges) {
	slices.SortFunc(all, func(a, b txn.Range) int { return strings.Compare(a.From, b.From) })
	for _, next := range all {
		last := len(merged) - 1
		switch {
		case last < 0 || merged[last].To != "" && merged[last].To < next.From:
			merged = append(merged, next)
		case merged[last].To != "" && (next.To == "" || next.To > merged[last].To):
			merged[last].To = next.To
		}
	}
	return merged
}

// around returns the range that holds a key, or nil.
func (r ranges) around(key string) *txn.Range {
	at, found := slices.BinarySearchFunc(r, key, func(r txn.Range, key string) int { return strings.Compare(r.From, key) })
	if !found {
		at--
	}
	if at < 0 || !r[at].Contains(key) {
		return nil
	}
	return &r[at]
}

func (r ranges) cover(oid []byte) bool { return r.around(string(oid)) != nil }

func (r ranges) coverRange(from, to string) bool {
	around := r.around(from)
	return around != nil && (around.To == "" || to != "" && to <= around.To)
}

// IsPrefix reports whether [from, to) is the range of all keys with the prefix from.
func IsPrefix(from, to string) bool { return from != "" && txn.Prefix(from).To == to }

// Mark identifies a user in the ids of that user's transactions.
type Mark [8]byte

// Owner returns a user's mark.
func Owner(user string) Mark {
	hash := sha256.Sum256([]byte(user))
	return Mark(hash[:len(Mark{})])
}

// OwnerOf returns the mark in the id of a user's clerk. Its other bytes are random.
func OwnerOf(clerk [16]byte) Mark { return Mark(clerk[:len(Mark{})]) }
