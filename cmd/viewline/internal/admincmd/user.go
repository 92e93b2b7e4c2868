package admincmd

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/parts/access/grants"
)

// Errors of the user commands.
var (
	errNoUser  = cli.NewError(cli.ExitNotFound, "no such user", "list the users with: viewline user list; add one with: viewline user add")
	errNoToken = cli.NewError(cli.ExitNotFound, "no such token", "list the user's tokens with: viewline user show")
)

func (a *app) userCommand() *cobra.Command {
	command := &cobra.Command{
		Use: "user", Short: "Manage users, grants and tokens",
		Long: `Manage users, their grants and their tokens. Access control applies only to TLS connections;
plaintext connections have full access. A grant is one of the following, where PREFIX may be empty:

  read:PREFIX     read the keys that start with PREFIX
  write:PREFIX    read and write those keys
  administer      full access, including changes to users and membership

  viewline user add alice read: write:accounts/    # read all keys, write under accounts/
  viewline user grant alice --key-format text 'write:("tenant","acme")'
  viewline user token alice                        # a token, for clients without a certificate

A command returns when its change is in force on all nodes. While a node is unreachable, or after a
failover of the coordinator, that takes up to 10 seconds, which --timeout does not limit.

With -o json and without --key-format text, a grant whose prefix is not valid UTF-8 is in
grants_base64 instead of grants.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	command.AddCommand(a.userListCommand(), a.userShowCommand(), a.userAddCommand(), a.userGrantCommand(), a.userRevokeCommand(),
		a.userTokenCommand(), a.userRemoveCommand())
	return command
}

// userRow is a user as the commands print it.
type userRow struct {
	Name   string   `json:"name"`
	Grants []string `json:"grants"`
	// GrantsBase64 are the grants whose prefixes are not valid UTF-8, like cli.JSONKey.OIDBase64.
	GrantsBase64 [][]byte   `json:"grants_base64,omitempty"`
	Tokens       []tokenRow `json:"tokens"`
}

// tokenRow is a token without its secret.
type tokenRow struct {
	ID      string     `json:"id"`
	Expires *time.Time `json:"ends,omitempty"`
}

func (a *app) userRow(user *grants.User) userRow {
	row := userRow{Name: user.Name, Grants: []string{}, Tokens: []tokenRow{}}
	for _, grant := range user.Grants {
		if text := a.KeyFormat.Grant(grant); utf8.ValidString(text) {
			row.Grants = append(row.Grants, text)
		} else {
			row.GrantsBase64 = append(row.GrantsBase64, []byte(text))
		}
	}
	for i := range user.Tokens {
		token := tokenRow{ID: tokenID(&user.Tokens[i])}
		if ends := user.Tokens[i].Ends; ends != 0 {
			at := time.UnixMilli(int64(ends)).UTC()
			token.Expires = &at
		}
		row.Tokens = append(row.Tokens, token)
	}
	return row
}

// tokenID returns the ID of a token: a prefix of its hash.
func tokenID(token *grants.Token) string { return hex.EncodeToString(token.Hash[:4]) }

func (a *app) userListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List all users", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withUsers(cmd.Context(), func(ctx context.Context, users *userClient) error {
				table, err := users.read(ctx)
				if err != nil {
					return err
				}
				all := []userRow{}
				rows := [][]any{}
				for i := range table.Users() {
					row := a.userRow(&table.Users()[i])
					all = append(all, row)
					rows = append(rows, []any{row.Name, cli.OrDash(a.formatGrants(&table.Users()[i])), len(row.Tokens)})
				}
				if a.Output == "json" {
					return a.WriteJSON(all)
				}
				if err := a.WriteTable([]string{"user", "grants", "tokens"}, rows); err != nil {
					return err
				}
				return a.writeAdministrators(ctx)
			})
		},
	}
}

// formatGrants returns a user's grants on one line, quoted where needed, because a prefix may contain any bytes.
func (a *app) formatGrants(user *grants.User) string {
	quoted := make([]string, len(user.Grants))
	for i, grant := range user.Grants {
		text := a.KeyFormat.Grant(grant)
		quoted[i] = text
		if a.KeyFormat == cli.RawKeys && (strings.ContainsAny(text, " ,\"") || fmt.Sprintf("%q", text) != `"`+text+`"`) {
			quoted[i] = fmt.Sprintf("%q", text)
		}
	}
	return strings.Join(quoted, ", ")
}

func (a *app) userShowCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a user's grants and tokens", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			return a.withUsers(cmd.Context(), func(ctx context.Context, users *userClient) error {
				table, err := users.read(ctx)
				if err != nil {
					return err
				}
				user := table.User(arguments[0])
				if user == nil {
					return fmt.Errorf("%w: %.100q", errNoUser, arguments[0])
				}
				return a.writeUser(user)
			})
		},
	}
}

func (a *app) writeUser(user *grants.User) error {
	row := a.userRow(user)
	if a.Output == "json" {
		return a.WriteJSON(row)
	}
	fmt.Fprintf(a.Out, "%s: %s\n", row.Name, orNoGrants(a.formatGrants(user)))
	for _, token := range row.Tokens {
		ends := "never expires"
		if token.Expires != nil {
			ends = "expires " + token.Expires.Format(time.RFC3339)
		}
		fmt.Fprintf(a.Out, "token %s %s\n", token.ID, ends)
	}
	return nil
}

func orNoGrants(text string) string {
	if text == "" {
		return "no grants"
	}
	return text
}

// userUpdate computes a user's new state from the current one and the grants on the command line. A nil user means that
// the user does not exist, before or after the change.
type userUpdate func(name string, user *grants.User, requested []grants.Grant) (*grants.User, error)

// userChangeCommand returns a subcommand that applies change to the user named by its first argument.
func (a *app) userChangeCommand(use, short string, args cobra.PositionalArgs, change userUpdate) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: func(cmd *cobra.Command, arguments []string) error {
			var requested []grants.Grant
			for _, text := range arguments[1:] {
				grant, err := a.KeyFormat.ParseGrant(text)
				if err != nil {
					return cli.Usage(err)
				}
				if a.KeyFormat.LooksEscaped(grant.Prefix) {
					fmt.Fprintf(a.Err, "viewline: the prefix %q is used literally; for binary and tuple keys, use --key-format text\n", grant.Prefix)
				}
				requested = append(requested, grant)
			}
			if err := grants.CheckName(arguments[0]); err != nil {
				return cli.Usage(err)
			}
			return a.withUsers(cmd.Context(), func(ctx context.Context, users *userClient) error {
				changed, err := a.updateUser(ctx, users, arguments[0], func(user *grants.User) (*grants.User, error) { return change(arguments[0], user, requested) })
				if err != nil || changed == nil {
					return err
				}
				return a.writeUser(changed)
			})
		},
	}
}

func (a *app) userAddCommand() *cobra.Command {
	return a.userChangeCommand("add NAME [GRANT]...", "Add a user", cobra.MinimumNArgs(1), func(name string, user *grants.User, requested []grants.Grant) (*grants.User, error) {
		if user != nil {
			return nil, fmt.Errorf("%w: user %s already exists; change its grants with: viewline user grant, viewline user revoke", cli.ErrUnchanged, name)
		}
		added := grants.User{Name: name}.Grant(requested...)
		return &added, nil
	})
}

func (a *app) userGrantCommand() *cobra.Command {
	return a.userChangeCommand("grant NAME GRANT...", "Add grants to a user", cobra.MinimumNArgs(2), func(_ string, user *grants.User, requested []grants.Grant) (*grants.User, error) {
		if user == nil {
			return nil, errNoUser
		}
		changed := user.Grant(requested...)
		return &changed, nil
	})
}

func (a *app) userRevokeCommand() *cobra.Command {
	return a.userChangeCommand("revoke NAME GRANT...", "Revoke grants from a user", cobra.MinimumNArgs(2), func(_ string, user *grants.User, requested []grants.Grant) (*grants.User, error) {
		if user == nil {
			return nil, errNoUser
		}
		for _, grant := range requested {
			if !slices.Contains(user.Grants, grant) {
				return nil, fmt.Errorf("%w: %s has no grant %s; it has: %s", cli.ErrUnchanged, user.Name, a.KeyFormat.Grant(grant), orNoGrants(a.formatGrants(user)))
			}
		}
		changed := user.Revoke(requested...)
		return &changed, nil
	})
}

func (a *app) userRemoveCommand() *cobra.Command {
	return a.userChangeCommand("remove NAME", "Remove a user with its grants and tokens", cobra.ExactArgs(1), func(_ string, user *grants.User, _ []grants.Grant) (*grants.User, error) {
		if user == nil {
			return nil, errNoUser
		}
		return nil, nil //nolint:nilnil // nil removes the user
	})
}

// secretBytes is the number of random bytes in a token.
const secretBytes = 32

func (a *app) userTokenCommand() *cobra.Command {
	var ttl time.Duration
	var revoked string
	command := &cobra.Command{
		Use: "token NAME", Short: "Create or revoke a token",
		Long: `Create a token for a user and print it. The cluster stores only its hash, so it cannot be shown
again. Anyone who has the token can act as the user over TLS, with --token, VIEWLINE_TOKEN or
clerk.Options.Token.

viewline user show NAME lists the IDs of a user's tokens, and --revoke ID revokes one. Creating a
token removes the user's expired tokens.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			switch {
			case cmd.Flags().Changed("for") && ttl <= 0:
				return cli.Usagef("invalid --for %v: must be greater than 0", ttl)
			case revoked != "" && ttl > 0:
				return cli.Usagef("--for and --revoke cannot be used together")
			}
			return a.withUsers(cmd.Context(), func(ctx context.Context, users *userClient) error {
				if revoked != "" {
					_, err := a.updateUser(ctx, users, arguments[0], func(user *grants.User) (*grants.User, error) { return withoutToken(user, revoked) })
					return err
				}
				return a.newToken(ctx, users, arguments[0], ttl)
			})
		},
	}
	command.Flags().DurationVar(&ttl, "for", 0, "lifetime of the token, such as 720h (default: until revoked) (VIEWLINE_FOR)")
	cli.Alias(command.Flags(), "for", "ttl")
	command.Flags().StringVar(&revoked, "revoke", "", "ID of a token to revoke (VIEWLINE_REVOKE)")
	return command
}

func withoutToken(user *grants.User, id string) (*grants.User, error) {
	if user == nil {
		return nil, errNoUser
	}
	changed := *user
	changed.Tokens = slices.DeleteFunc(slices.Clone(user.Tokens), func(t grants.Token) bool { return tokenID(&t) == id })
	if len(changed.Tokens) == len(user.Tokens) {
		return nil, fmt.Errorf("%w: %s has no token %.100q", errNoToken, user.Name, id)
	}
	return &changed, nil
}

func (a *app) newToken(ctx context.Context, users *userClient, name string, ttl time.Duration) error {
	if err := a.ProtectOutput(); err != nil {
		return err
	}
	random := make([]byte, secretBytes)
	_, _ = rand.Read(random) // it never fails
	secret := hex.EncodeToString(random)
	token := grants.Token{Hash: sha256.Sum256([]byte(secret))}
	if ttl > 0 {
		token.Ends = uint64(time.Now().Add(ttl).UnixMilli())
	}
	now, err := users.now(ctx)
	if err != nil {
		return err
	}
	_, err = a.updateUser(ctx, users, name, func(user *grants.User) (*grants.User, error) {
		if user == nil {
			return nil, errNoUser
		}
		changed := user.AddToken(token, now)
		return &changed, nil
	})
	if err != nil {
		return err
	}
	if a.Output == "json" {
		return a.WriteJSON(map[string]string{"user": name, "id": tokenID(&token), "token": grants.TokenText(name, secret)})
	}
	_, err = fmt.Fprintln(a.Out, grants.TokenText(name, secret))
	return err
}
