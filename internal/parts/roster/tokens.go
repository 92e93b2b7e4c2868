package roster

import (
	"errors"
	"fmt"
	"slices"
)

// The limits of join tokens. They are part of the format.
const (
	TokensMax     = 256
	TokenKeyBytes = 32
)

// Token is a join token; see package enroll.
type Token struct {
	ID  uint64
	Key string
	// ExpiresMillis is a Unix time, or 0 for the founding token.
	ExpiresMillis uint64
	// Revoked is final.
	Revoked bool
}

// Founding reports whether the cluster was founded with this token.
func (t Token) Founding() bool { return t.ExpiresMillis == 0 }

// Expired reports whether the token has expired at a Unix time.
func (t Token) Expired(nowMillis uint64) bool { return !t.Founding() && nowMillis >= t.ExpiresMillis }

// HasFoundingToken reports whether the cluster uses join tokens.
func (r *Roster) HasFoundingToken() bool { return slices.ContainsFunc(r.Tokens, Token.Founding) }

// FindToken returns the index of a token, or -1.
func (r *Roster) FindToken(id uint64) int {
	return slices.IndexFunc(r.Tokens, func(t Token) bool { return t.ID == id })
}

// AddToken returns the change that adds a token. It is empty if the token exists, or would be a second founding token: the founder
// offers its token file at every start, which must not undo a revocation.
func (r *Roster) AddToken(token Token, nowMillis uint64) (Change, error) {
	switch founded := r.HasFoundingToken(); {
	case r.FindToken(token.ID) >= 0, founded && token.Founding():
		return Change{}, nil
	case !founded && !token.Founding():
		return Change{}, errors.New("this cluster has no join tokens, because it was not started with --token-file")
	}
	tokens := slices.Clone(r.Tokens)
	if len(tokens) >= TokensMax { // until then, a joiner can be told why its token no longer works
		tokens = slices.DeleteFunc(tokens, func(t Token) bool { return !t.Founding() && (t.Revoked || t.Expired(nowMillis)) })
	}
	change := Change{Seen: r.Version, Tokens: append(tokens, token)}
	_, err := r.Apply(change)
	return change, err
}

// RevokeToken returns the change that revokes a token. It is empty if the token is revoked already.
func (r *Roster) RevokeToken(id uint64) (Change, error) {
	at := r.FindToken(id)
	if at < 0 {
		return Change{}, fmt.Errorf("there is no join token %016x", id)
	}
	if r.Tokens[at].Revoked {
		return Change{}, nil
	}
	tokens := slices.Clone(r.Tokens)
	tokens[at].Revoked = true
	return Change{Seen: r.Version, Tokens: tokens}, nil
}

func (r *Roster) validateTokens() error {
	if len(r.Tokens) > TokensMax {
		return invalid("the limit of %d join tokens is reached; revoke one", TokensMax)
	}
	for i, token := range r.Tokens {
		if len(token.Key) != TokenKeyBytes || r.FindToken(token.ID) != i || token.Founding() != (i == 0) {
			return invalid("join token %016x is malformed or repeated", token.ID)
		}
	}
	return nil
}
