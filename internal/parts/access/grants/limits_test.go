package grants

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The numbers are those of docs/operate/SECURITY.md, as literals.
func TestDocumentedLimits(t *testing.T) {
	grant := func(number, size int) Grant { return Grant{Right: Read, Prefix: fmt.Sprintf("%0*d", size, number)} }
	for _, c := range []struct {
		name  string
		limit int
		want  error
		users func(n int) []User
	}{
		{"users", 1000, ErrUser, func(n int) (users []User) {
			for i := range n {
				users = append(users, User{Name: fmt.Sprintf("%04d", i)})
			}
			return users
		}},
		{"bytes of a name", 64, ErrUser, func(n int) []User { return []User{{Name: strings.Repeat("a", n)}} }},
		{"grants", 100, ErrUser, func(n int) []User {
			user := User{Name: "a"}
			for i := range n {
				user.Grants = append(user.Grants, grant(i, 3))
			}
			return []User{user}
		}},
		{"tokens", 16, ErrUser, func(n int) []User { return []User{{Name: "a", Tokens: make([]Token, n)}} }},
		{"bytes of a prefix", 1024, ErrGrant, func(n int) []User { return []User{{Name: "a", Grants: []Grant{grant(0, n)}}} }},
		{"bytes in all", 1 << 20, ErrUser, func(n int) (users []User) {
			// Each user has 2,048 bytes: 4 of its name, 40 for a token, and one more for each grant than its prefix.
			for i := range 512 {
				users = append(users, User{Name: fmt.Sprintf("%04d", i), Tokens: make([]Token, 1), Grants: []Grant{grant(0, 1001), grant(1, 1001)}})
			}
			users[0].Grants[1] = grant(1, 1001+n-512*2048)
			users[0].Grants[1].Right = Write
			return users
		}},
	} {
		_, err := NewTable(1, c.users(c.limit))
		require.NoError(t, err, c.name)
		_, err = NewTable(1, c.users(c.limit+1))
		require.ErrorIs(t, err, c.want, c.name)
	}
}
