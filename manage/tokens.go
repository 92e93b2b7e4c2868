package manage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/parts/access/enroll"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Token describes a join token, with which a node joins a cluster that has TLS. It does not contain the secret.
type Token struct {
	// ID is 16 hexadecimal digits.
	ID string `json:"id"`
	// Founding is set for the token with which the cluster was founded. It does not expire, and Expires is zero.
	Founding bool      `json:"founding"`
	Expires  time.Time `json:"expires,omitzero"`
	// Expired is according to the coordinator's clock.
	Expired bool `json:"expired"`
	Revoked bool `json:"revoked"`
}

// NewToken returns the secret of a token for founding a cluster with `viewline start --token-file`. It needs no cluster.
func NewToken() (secret string, token Token) {
	secret, key := enroll.NewToken()
	return secret, Token{ID: tokenID(key.ID()), Founding: true}
}

// CreateToken returns the secret of a new token, which admits any number of nodes for a time from 1 second to 365 days. The secret
// cannot be retrieved later. Whoever has it can gain full access to the cluster.
func (c *Client) CreateToken(ctx context.Context, lifetime time.Duration) (secret string, token Token, err error) {
	if lifetime < time.Second {
		return "", Token{}, fmt.Errorf("%w: a join token must last at least 1s, not %v", ErrRefused, lifetime)
	}
	secret, key := enroll.NewToken()
	tokens, err := c.tokens(ctx, &pb.JoinTokensRequest{Add: &pb.JoinToken{Id: key.ID(), Key: key[:]}, LifetimeMillis: uint64(lifetime.Milliseconds())})
	if err != nil {
		return "", Token{}, err
	}
	at := slices.IndexFunc(tokens, func(t Token) bool { return t.ID == tokenID(key.ID()) })
	if at < 0 {
		return "", Token{}, fmt.Errorf("%w: the coordinator does not list the new token", ErrOutcomeUnknown)
	}
	return secret, tokens[at], nil
}

// Tokens lists the join tokens, oldest first. Expired and revoked ones remain until their room is needed.
func (c *Client) Tokens(ctx context.Context) ([]Token, error) {
	tokens, err := c.tokens(ctx, &pb.JoinTokensRequest{})
	if errors.Is(err, ErrOutcomeUnknown) { // a query has no effect
		return nil, errors.Join(fmt.Errorf("%w: it has not responded", ErrUnavailable), ctxerr.Cause(ctx))
	}
	return tokens, err
}

// RevokeToken ends a token, which is given by its ID. Nodes that have joined with it are not affected.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	number, err := strconv.ParseUint(id, 16, 64)
	if err != nil { // the argument may be the secret, so it is not quoted
		return fmt.Errorf("%w: the id of a join token is 16 hexadecimal digits, as in the list of tokens", ErrRefused)
	}
	_, err = c.tokens(ctx, &pb.JoinTokensRequest{Revoke: &number})
	return err
}

func (c *Client) tokens(ctx context.Context, request *pb.JoinTokensRequest) ([]Token, error) {
	response, err := c.call(ctx, &pb.Request{Body: &pb.Request_JoinTokens{JoinTokens: request}})
	if err != nil {
		return nil, err
	}
	tokens := []Token{}
	for _, t := range wire.Each(response.GetJoinTokens().GetTokens(), wire.ParseJoinToken) {
		token := Token{ID: tokenID(t.ID), Founding: t.Founding(), Expired: t.Expired(response.GetJoinTokens().GetNowMillis()), Revoked: t.Revoked}
		if !token.Founding {
			token.Expires = time.UnixMilli(int64(t.ExpiresMillis)).UTC()
		}
		tokens = append(tokens, token)
	}
	return tokens, nil
}

func tokenID(id uint64) string { return fmt.Sprintf("%016x", id) }
