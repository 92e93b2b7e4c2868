package grants

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The limits of a Table. All coordinator replicas must apply the same ones, so changing a limit requires a new format.
const (
	UsersMax       = 1000
	GrantsMax      = 100 // of a user
	TokensMax      = 16  // of a user
	NameBytesMax   = 64
	PrefixBytesMax = 1024
	// BytesMax limits the total size of names, prefixes and tokens, since every node and every coordinator checkpoint
	// has a copy.
	BytesMax = 1 << 20
)

var (
	// ErrUser means that a user or a table is invalid, or beyond a limit.
	ErrUser = errors.New("not a valid user")
	// ErrChanged means that the table has changed since the caller read it.
	ErrChanged = errors.New("the user table was changed concurrently")
)

// Token is a bearer token of a user.
type Token struct {
	Hash [sha256.Size]byte // of the secret
	Ends uint64            // milliseconds since the Unix epoch; 0: never
}

// User is a user of the cluster.
type User struct {
	Name   string
	Grants []Grant // ascending, each once
	Tokens []Token // in the order in which they were made
}

// CheckName returns an ErrUser if no user can have this name.
func CheckName(name string) error {
	if name == "" || len(name) > NameBytesMax {
		return fmt.Errorf("%w: a name has 1 to %d characters", ErrUser, NameBytesMax)
	}
	for i, c := range []byte(name) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !letter && (i == 0 || !strings.ContainsRune("-_.@", rune(c))) {
			return fmt.Errorf("%w: %.100q: a name has letters, digits, and after the first also -, _, . and @", ErrUser, name)
		}
	}
	return nil
}

// Validate returns an ErrUser or ErrGrant, or nil.
func (u *User) Validate() error {
	if err := CheckName(u.Name); err != nil {
		return err
	}
	if len(u.Grants) > GrantsMax || len(u.Tokens) > TokensMax {
		return fmt.Errorf("%w: %s has %d grants and %d tokens, at most %d and %d", ErrUser, u.Name, len(u.Grants), len(u.Tokens), GrantsMax, TokensMax)
	}
	for i, grant := range u.Grants {
		if err := grant.validate(); err != nil {
			return err
		}
		if i > 0 && u.Grants[i-1].compare(grant) >= 0 {
			return fmt.Errorf("%w: the grants of %s are not sorted", ErrUser, u.Name)
		}
	}
	return nil
}

// Grant returns the user with further grants.
func (u User) Grant(more ...Grant) User {
	all := append(slices.Clone(u.Grants), more...)
	slices.SortFunc(all, Grant.compare)
	u.Grants = slices.Compact(all)
	return u
}

// Revoke returns the user without some grants.
func (u User) Revoke(less ...Grant) User {
	u.Grants = slices.DeleteFunc(slices.Clone(u.Grants), func(g Grant) bool { return slices.Contains(less, g) })
	return u
}

// AddToken returns the user with another token, and without those that have expired by now, in Unix milliseconds.
func (u User) AddToken(token Token, now uint64) User {
	u.Tokens = append(slices.DeleteFunc(slices.Clone(u.Tokens), func(t Token) bool { return t.Ends != 0 && t.Ends <= now }), token)
	return u
}

// Equal reports whether two users are identical. nil represents no user.
func (u *User) Equal(other *User) bool {
	if u == nil || other == nil {
		return u == other
	}
	return u.Name == other.Name && slices.Equal(u.Grants, other.Grants) && slices.Equal(u.Tokens, other.Tokens)
}

func (u *User) administers() bool { return slices.Contains(u.Grants, Grant{Right: Administer}) }

func (u *User) bytes() int {
	size := len(u.Name) + len(u.Tokens)*(sha256.Size+8)
	for _, grant := range u.Grants {
		size += len(grant.Prefix) + 1
	}
	return size
}

// Table has all users. It is immutable; nil has none, and version 0.
type Table struct {
	version uint64
	users   []User // ascending by name
}

// NewTable returns a table. Errors are those of User.Validate.
func NewTable(version uint64, users []User) (*Table, error) {
	size := 0
	for i := range users {
		if err := users[i].Validate(); err != nil {
			return nil, err
		}
		if i > 0 && users[i-1].Name >= users[i].Name {
			return nil, fmt.Errorf("%w: %s is out of order", ErrUser, users[i].Name)
		}
		size += users[i].bytes()
	}
	if len(users) > UsersMax || size > BytesMax {
		return nil, fmt.Errorf("%w: %d users with %d bytes, at most %d and %d", ErrUser, len(users), size, UsersMax, BytesMax)
	}
	return &Table{version: version, users: users}, nil
}

// Version returns the number of changes so far.
func (t *Table) Version() uint64 {
	if t == nil {
		return 0
	}
	return t.version
}

// Users returns all users, ascending by name. They must not be changed.
func (t *Table) Users() []User {
	if t == nil {
		return nil
	}
	return t.users
}

func (t *Table) find(name string) (int, bool) {
	return slices.BinarySearchFunc(t.Users(), name, func(u User, name string) int { return strings.Compare(u.Name, name) })
}

// User returns a user, or nil. It must not be changed.
func (t *Table) User(name string) *User {
	at, found := t.find(name)
	if !found {
		return nil
	}
	return &t.users[at]
}

// Administered reports whether the table has an administrator.
func (t *Table) Administered() bool {
	return slices.ContainsFunc(t.Users(), func(u User) bool { return u.administers() })
}

// Change adds, replaces or removes a user.
type Change struct {
	// Seen is the version of the table that the change was made from.
	Seen   uint64
	User   User
	Remove bool // User has only a name
}

// Change returns the table after a change. Errors are ErrChanged, and those of NewTable.
func (t *Table) Change(change Change) (*Table, error) {
	if change.Seen != t.Version() {
		return nil, fmt.Errorf("%w: its version is %d, not %d", ErrChanged, t.Version(), change.Seen)
	}
	at, found := t.find(change.User.Name)
	users := slices.Clone(t.Users())
	switch {
	case change.Remove && !found:
		return nil, fmt.Errorf("%w: there is no %.100q", ErrUser, change.User.Name)
	case change.Remove:
		users = slices.Delete(users, at, at+1)
	case found:
		users[at] = change.User
	default:
		users = slices.Insert(users, at, change.User)
	}
	return NewTable(t.Version()+1, users)
}

// Append writes the table in a canonical form, for a hash of the state.
func (t *Table) Append(bytes []byte) []byte {
	text := func(text string) { bytes = append(binary.BigEndian.AppendUint32(bytes, uint32(len(text))), text...) }
	bytes = binary.BigEndian.AppendUint64(bytes, t.Version())
	bytes = binary.BigEndian.AppendUint32(bytes, uint32(len(t.Users())))
	for i := range t.Users() {
		user := &t.users[i]
		text(user.Name)
		bytes = binary.BigEndian.AppendUint32(bytes, uint32(len(user.Grants)))
		for _, grant := range user.Grants {
			bytes = append(bytes, byte(grant.Right))
			text(grant.Prefix)
		}
		bytes = binary.BigEndian.AppendUint32(bytes, uint32(len(user.Tokens)))
		for _, token := range user.Tokens {
			bytes = binary.BigEndian.AppendUint64(append(bytes, token.Hash[:]...), token.Ends)
		}
	}
	return bytes
}
