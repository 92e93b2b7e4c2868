package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/operator"
)

// writeAdministrators prints the administrators that the nodes' files name, who are not in the table of users.
func (a *App) writeAdministrators(ctx context.Context) error {
	groups, err := a.Groups(ctx)
	if err != nil {
		return err
	}
	nodes := operator.SettingValues(operator.Ask(ctx, groups, a.DialOptions...), operator.SettingAdministrators)
	text := ""
	for _, names := range slices.Sorted(maps.Keys(nodes)) {
		if names != "" {
			text += fmt.Sprintf("Administrators by node.toml at %s: %s\n", strings.Join(nodes[names], ", "), strings.ReplaceAll(names, ",", ", "))
		}
	}
	_, err = fmt.Fprint(a.Out, text)
	return err
}
