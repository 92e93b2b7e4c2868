package roster

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTokens(t *testing.T) {
	r := &Roster{Version: 1, Policy: Policy{Mode: On, Replicas: 1, DeadAfterMillis: DeadAfterMillisMin}}
	token := func(id, expires uint64) Token {
		return Token{ID: id, Key: strings.Repeat("k", TokenKeyBytes), ExpiresMillis: expires}
	}
	changed := func(change Change, err error) bool {
		require.NoError(t, err)
		before := r.Append(nil)
		r, err = r.Apply(change)
		require.NoError(t, err)
		r.Version = 1
		require.Equal(t, change.Empty(), string(before) == string(r.Append(nil)), "the hash covers the tokens")
		return !change.Empty()
	}
	_, err := r.AddToken(token(1, 10), 0)
	require.ErrorContains(t, err, "--token-file")
	require.True(t, changed(r.AddToken(token(0, 0), 0)))
	require.True(t, changed(r.RevokeToken(0)))
	require.False(t, changed(r.RevokeToken(0)))
	require.False(t, changed(r.AddToken(token(0, 10), 0)), "a revocation is final")
	require.False(t, changed(r.AddToken(token(1, 0), 0)), "there is one founding token")
	_, err = r.AddToken(Token{ID: 1, Key: "short", ExpiresMillis: 10}, 0)
	require.ErrorIs(t, err, ErrInvalid)

	for id := uint64(1); id < TokensMax; id++ {
		require.True(t, changed(r.AddToken(token(id, 10), 0)))
	}
	_, err = r.AddToken(token(TokensMax, 20), 9)
	require.ErrorContains(t, err, "limit of 256")
	require.True(t, changed(r.AddToken(token(TokensMax, 20), 10)))
	require.Len(t, r.Tokens, 2)
	require.True(t, r.Tokens[0].Revoked, "the founding token is never forgotten")
}
