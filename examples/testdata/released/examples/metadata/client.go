package metadata

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/viewline/viewline/replication/sessions"
)

// Client accesses a group of Trees through a session. Its methods are safe for concurrent use. Each returns one of
// this package's errors if the tree refused the request, and otherwise the error of sessions.Client.Do. If the
// context ended, the outcome is unknown only if the error is a *sessions.UnknownError.
type Client struct{ session *sessions.Client }

// NewClient returns a client that reaches the group's primary through propose.
func NewClient(propose sessions.Proposer) (*Client, error) {
	session, err := sessions.NewClient(propose, sessions.ClientOptions{})
	return &Client{session: session}, err
}

// Create creates a key. Its parent must exist.
func (c *Client) Create(ctx context.Context, key, value string) error {
	_, err := c.do(ctx, request{Kind: "create", Key: key, Value: value})
	return err
}

// Set replaces the value of an existing key.
func (c *Client) Set(ctx context.Context, key, value string) error {
	_, err := c.do(ctx, request{Kind: "set", Key: key, Value: value})
	return err
}

// Get returns a key's value.
func (c *Client) Get(ctx context.Context, key string) (string, error) {
	res, err := c.do(ctx, request{Kind: "get", Key: key})
	return res.Value, err
}

// List returns the names one level below a key, in order.
func (c *Client) List(ctx context.Context, key string) ([]string, error) {
	res, err := c.do(ctx, request{Kind: "list", Key: key})
	return res.Children, err
}

// Remove removes a key that has no children.
func (c *Client) Remove(ctx context.Context, key string) error {
	_, err := c.do(ctx, request{Kind: "remove", Key: key})
	return err
}

func (c *Client) do(ctx context.Context, req request) (result, error) {
	operation, err := json.Marshal(req)
	if err != nil {
		return result{}, fmt.Errorf("metadata: %w", err)
	}
	reply, err := c.session.Do(ctx, operation)
	if err != nil {
		return result{}, err
	}
	var res result
	if err := json.Unmarshal(reply.Value, &res); err != nil {
		return result{}, fmt.Errorf("metadata: invalid response: %w", err)
	}
	if known := errorCodes(); res.Refused > 0 && res.Refused < len(known) {
		return result{}, fmt.Errorf("%w: %s %s", known[res.Refused], req.Kind, req.Key)
	}
	return res, nil
}
