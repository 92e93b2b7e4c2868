package admincmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/manage"
)

func (a *app) joinTokenCommand() *cobra.Command {
	var founding, list bool
	var lifetime time.Duration
	var revoke string
	command := &cobra.Command{
		Use: "token", Short: "Create, list and revoke the tokens with which nodes join over TLS",
		Long: `Create, list or revoke join tokens. Save a token in a file, and pass that to viewline start --token-file.
Whoever has a valid token can gain full access to the cluster. A token is printed only once.

  viewline nodes token --new >token       # for founding a cluster; lasts until it is revoked
  viewline nodes token --for 1h >token    # from a running cluster, for later nodes

Nodes that have joined are not affected when their token expires or is revoked.`,
		Args: cobra.ArbitraryArgs, // the error for an argument would quote it, and it may be a token
	}
	flags, actions := command.Flags(), []string{"new", "for", "list", "revoke"}
	flags.BoolVar(&founding, "new", false, "print a token for founding a cluster; needs no cluster")
	flags.DurationVar(&lifetime, "for", 0, "print a token of the running cluster that lasts this long, from 1s to 8760h")
	cli.Alias(flags, "for", "ttl")
	flags.BoolVar(&list, "list", false, "list the tokens, without their secrets")
	flags.StringVar(&revoke, "revoke", "", "revoke the token with this id")
	cli.CommandLineOnly(flags, actions...)
	command.RunE = func(cmd *cobra.Command, arguments []string) error {
		switch given := slices.DeleteFunc(slices.Clone(actions), func(name string) bool { return !flags.Changed(name) }); {
		case len(given) != 1 || len(arguments) > 0:
			return cli.Usagef("need exactly one of --new, --for DURATION, --list and --revoke ID")
		case founding || flags.Changed("for"):
			if err := a.ProtectOutput(); err != nil {
				return err
			}
		}
		if founding {
			return a.writeJoinToken(manage.NewToken())
		}
		return a.withManager(cmd, func(ctx context.Context, c *manage.Client) error {
			if flags.Changed("for") {
				secret, token, err := c.CreateToken(ctx, lifetime)
				if err != nil {
					return err
				}
				return a.writeJoinToken(secret, token)
			}
			if flags.Changed("revoke") {
				if err := c.RevokeToken(ctx, strings.TrimSpace(revoke)); err != nil {
					return err
				}
			}
			tokens, err := c.Tokens(ctx)
			if err != nil {
				return err
			}
			return a.writeJoinTokens(tokens)
		})
	}
	return command
}

// writeJoinToken writes only the secret to standard output, so that it can be redirected to a file.
func (a *app) writeJoinToken(secret string, token manage.Token) error {
	if a.Output == "json" {
		return a.WriteJSON(struct {
			Secret string `json:"token"`
			manage.Token
		}{secret, token})
	}
	fmt.Fprintf(a.Err, "viewline: join token %s, expires: %s. Keep it secret.\n", token.ID, joinTokenExpiry(token))
	_, err := fmt.Fprintln(a.Out, secret)
	return err
}

func (a *app) writeJoinTokens(tokens []manage.Token) error {
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{"tokens": tokens})
	}
	var rows [][]any
	for _, token := range tokens {
		state := "valid"
		if token.Revoked {
			state = "revoked"
		} else if token.Expired {
			state = "expired"
		}
		rows = append(rows, []any{token.ID, state, joinTokenExpiry(token)})
	}
	return a.WriteTable([]string{"id", "state", "expires"}, rows)
}

func joinTokenExpiry(token manage.Token) string {
	if token.Founding {
		return "never (founding token)"
	}
	return token.Expires.Format("2006-01-02 15:04:05 MST")
}
