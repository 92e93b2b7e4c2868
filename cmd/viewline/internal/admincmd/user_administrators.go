package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/access/grants"
)

// writeAdministrators prints the administrators from the nodes' node.toml files, who are not in the user table.
func (a *app) writeAdministrators(ctx context.Context) error {
	groups, err := a.Groups(ctx)
	if err != nil {
		return err
	}
	nodes := operator.SettingValues(operator.Survey(ctx, groups, a.DialOptions...), operator.SettingAdministrators)
	text := ""
	for _, names := range slices.Sorted(maps.Keys(nodes)) {
		if names != "" {
			text += fmt.Sprintf("Administrators in node.toml at %s: %s\n", strings.Join(nodes[names], ", "), strings.ReplaceAll(names, ",", ", "))
		}
	}
	_, err = fmt.Fprint(a.Out, text)
	return err
}

// updateUser is userClient.update for a command. It warns if node.toml gives the user's certificates an access that no
// command changes.
func (a *app) updateUser(
	ctx context.Context, users *userClient, name string, modify func(*grants.User) (*grants.User, error),
) (*grants.User, error) {
	// The survey must leave time for the change, also beside a node that hangs.
	surveying, cancel := context.WithTimeout(ctx, min(cmp.Or(a.Timeout, time.Minute)/4, time.Second))
	defer cancel()
	replicas := operator.Survey(surveying, users.groups, a.DialOptions...)
	listing := slices.DeleteFunc(replicas, func(r operator.Replica) bool {
		return !slices.Contains(config.SplitNames(r.Settings[operator.SettingAdministrators]), name)
	})
	if len(listing) > 0 {
		fmt.Fprintf(a.Err, "viewline: certificates of %s have full access regardless of grants, "+
			"because node.toml at %s lists the name under administrators\n", name, listing[0].Address)
	}
	return users.update(ctx, name, func(user *grants.User) (*grants.User, error) {
		changed, err := modify(user)
		if err != nil {
			return nil, err
		}
		return changed, checkTokensObeyGrants(user, changed, listing)
	})
}

// checkTokensObeyGrants refuses a change that relies on the grants to limit a user's tokens, unless all nodes do that.
// listing are the replicas whose nodes list the user under administrators.
//
// For 1.5.0: its nodes give full access to the tokens of such a user.
func checkTokensObeyGrants(before, after *grants.User, listing []operator.Replica) error {
	if before == nil || after == nil || len(after.Tokens) == 0 || grants.NewRights(after.Grants).Administers() {
		return nil
	}
	addsToken := !slices.Contains(before.Tokens, after.Tokens[len(after.Tokens)-1])
	if !addsToken && len(after.Grants) >= len(before.Grants) {
		return nil
	}
	for _, r := range listing {
		if release, _, _ := strings.Cut(r.Version, "+"); release == "1.5.0" {
			return fmt.Errorf("%w: the node at %s runs 1.5.0, which gives the tokens of this user full access; "+
				"upgrade it, or revoke the tokens and use another name", clerk.ErrUpgrade, r.Address)
		}
	}
	return nil
}
