package grants

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func parse(t testing.TB, texts ...string) (grants []Grant) {
	t.Helper()
	for _, text := range texts {
		grant, err := Parse(text)
		require.NoError(t, err)
		require.Equal(t, text, grant.String())
		grants = append(grants, grant)
	}
	return grants
}

func TestGrantsThatAreNone(t *testing.T) {
	for _, text := range []string{"", "read", "write", "administer:", "administer:a", "Read:a", "own:a", "read:" + strings.Repeat("a", PrefixBytesMax+1)} {
		_, err := Parse(text)
		require.ErrorIs(t, err, ErrGrant, text)
	}
}

func TestRights(t *testing.T) {
	r := NewRights(parse(t, "read:a/", "write:a/own/", "read:a/b", "read:b/", "read:c\xff", "write:d"))
	for _, row := range []struct {
		oid           string
		reads, writes bool
	}{
		{"a", false, false},
		{"a/", true, false},
		{"a/b/c", true, false},
		{"a/own/x", true, true},
		{"a0", false, false},
		{"b/1", true, false},
		{"c", false, false},
		{"c\xff\x00", true, false},
		{"d", true, true},
		{"", false, false},
	} {
		require.Equal(t, row.reads, r.Reads([]byte(row.oid)), "read %q", row.oid)
		require.Equal(t, row.writes, r.Writes([]byte(row.oid)), "write %q", row.oid)
	}
	for _, row := range []struct {
		from, to string
		reads    bool
	}{
		{"a/", "a0", true},
		{"a/x", "a/y", true},
		{"a/", "a0\x00", false},
		{"a", "a/5", false},
		{"c\xff", "e", true}, // two adjacent grants
		{"c\xff", "e\x00", false},
		{"d", "", false},
		{"", "", false},
	} {
		require.Equal(t, row.reads, r.ReadsRange([]byte(row.from), []byte(row.to)), "%q to %q", row.from, row.to)
	}
	var none *Rights
	require.False(t, none.Reads([]byte("a")) || none.Writes([]byte("a")) || none.ReadsRange(nil, nil) || none.Administers())
	all := NewRights(parse(t, "administer"))
	require.True(t, all.Reads([]byte("a")) && all.Writes([]byte("a")) && all.ReadsRange(nil, nil) && all.Administers())
	every := NewRights(parse(t, "write:"))
	require.True(t, every.Writes([]byte("a")) && every.ReadsRange(nil, nil) && !every.Administers())
}

// TestRightsAgainstEveryName compares Rights with a naive implementation, for all short keys over a small alphabet.
func TestRightsAgainstEveryName(t *testing.T) {
	alphabet := []byte{1, 0xfe, 0xff}
	names := [][]byte{{}}
	for at := 0; len(names) < 1+3+9+27+81; at++ {
		for _, c := range alphabet {
			names = append(names, append(bytes.Clone(names[at]), c))
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		var given []Grant
		for range random.IntN(5) {
			given = append(given, Grant{Right: Read, Prefix: string(names[random.IntN(13)])})
		}
		covered := func(name []byte) bool {
			for _, grant := range given {
				if strings.HasPrefix(string(name), grant.Prefix) {
					return true
				}
			}
			return false
		}
		r := NewRights(given)
		for _, name := range names {
			require.Equal(t, covered(name), r.Reads(name), "%q: %q", given, name)
		}
		for range 100 {
			from, to := names[random.IntN(40)], names[random.IntN(40)]
			if len(to) > 0 && bytes.Compare(from, to) >= 0 || !r.ReadsRange(from, to) {
				continue
			}
			for _, name := range names {
				if bytes.Compare(name, from) >= 0 && (len(to) == 0 || bytes.Compare(name, to) < 0) {
					require.True(t, covered(name), "%q: %q to %q has %q", given, from, to, name)
				}
			}
		}
	}
}

func TestTable(t *testing.T) {
	var table *Table
	change := func(c Change) (err error) {
		c.Seen = table.Version()
		next, err := table.Change(c)
		if err == nil {
			table = next
		}
		return err
	}
	bob := User{Name: "bob"}.Grant(parse(t, "write:b", "read:a", "read:a")...)
	require.NoError(t, change(Change{User: bob}))
	require.Equal(t, parse(t, "read:a", "write:b"), table.User("bob").Grants)
	require.False(t, table.Administered())
	require.NoError(t, change(Change{User: User{Name: "alice"}.Grant(parse(t, "administer")...)}))
	require.True(t, table.Administered())
	require.NoError(t, change(Change{User: bob.Revoke(parse(t, "read:a")...)}))
	require.Equal(t, parse(t, "write:b"), table.User("bob").Grants)
	require.Nil(t, table.User("carol"))
	_, err := table.Change(Change{Seen: table.Version() - 1, User: bob})
	require.ErrorIs(t, err, ErrChanged)
	require.ErrorIs(t, change(Change{User: User{Name: "carol"}, Remove: true}), ErrUser)
	require.NoError(t, change(Change{User: User{Name: "bob"}, Remove: true}))
	require.Len(t, table.Users(), 1)
	require.EqualValues(t, 4, table.Version())
}

func TestUsersThatAreNone(t *testing.T) {
	for _, name := range []string{"", "-a", "a b", "a/b", "ü", "a\n", strings.Repeat("a", NameBytesMax+1)} {
		require.ErrorIs(t, CheckName(name), ErrUser, "%q", name)
	}
	require.NoError(t, CheckName("Alice.B-c_d@example.org"))
	for name, user := range map[string]User{
		"too many grants":    {Name: "a", Grants: make([]Grant, GrantsMax+1)},
		"too many tokens":    {Name: "a", Tokens: make([]Token, TokensMax+1)},
		"grants not ordered": {Name: "a", Grants: parse(t, "read:b", "read:a")},
		"a grant twice":      {Name: "a", Grants: parse(t, "read:a", "read:a")},
	} {
		require.ErrorIs(t, user.Validate(), ErrUser, name)
	}
	require.ErrorIs(t, (&User{Name: "a", Grants: []Grant{{}}}).Validate(), ErrGrant)
	var many, large []User
	for i := range UsersMax + 1 {
		many = append(many, User{Name: fmt.Sprintf("u%04d", i)})
	}
	_, err := NewTable(1, many)
	require.ErrorIs(t, err, ErrUser)
	_, err = NewTable(1, many[1:])
	require.NoError(t, err)
	for i := range 20 {
		user := User{Name: fmt.Sprintf("u%04d", i)}
		for j := range GrantsMax {
			user = user.Grant(Grant{Right: Read, Prefix: fmt.Sprintf("%03d%s", j, strings.Repeat("x", 900))})
		}
		large = append(large, user)
	}
	_, err = NewTable(1, large)
	require.ErrorIs(t, err, ErrUser)
	_, err = NewTable(1, []User{{Name: "b"}, {Name: "a"}})
	require.ErrorIs(t, err, ErrUser)
}
