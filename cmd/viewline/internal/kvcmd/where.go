package kvcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/text/groupname"
)

func (a *app) whereCommand() *cobra.Command {
	return &cobra.Command{
		Use: "where KEY", Short: "Show the shard and replicas that serve a key",
		Long: `Show the shard that serves a key, and the shard's replicas. The key need not exist. Roles are shown
only if the coordinator knows the shard's primary.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			oids, err := a.KeyFormat.ParseKeys(arguments...)
			if err != nil {
				return err
			}
			return a.WithClerk(cmd.Context(), func(ctx context.Context, c *clerk.Clerk) error {
				place, err := c.WhoServes(ctx, oids[0])
				if err != nil {
					return err
				}
				a.HintIfEscaped(arguments[0])
				return a.writeLocation(oids[0], place)
			})
		},
	}
}

// replicaRow is a replica in the output of where.
type replicaRow struct {
	Replica uint32 `json:"replica"`
	Address string `json:"address"`
	Role    string `json:"role,omitempty"`
}

func replicaRows(place clerk.Place) []replicaRow {
	replicas := make([]replicaRow, len(place.Members))
	for i, member := range place.Members {
		replicas[i] = replicaRow{Replica: member.Replica, Address: member.Address}
		switch {
		case member.Witness:
			replicas[i].Role = "witness"
		case member.Replica == place.Primary.Replica:
			replicas[i].Role = "primary"
		case place.Primary.Replica != 0:
			replicas[i].Role = "backup"
		}
	}
	return replicas
}

func (a *app) writeLocation(oid string, place clerk.Place) error {
	replicas := replicaRows(place)
	if a.Output == "json" {
		return a.WriteJSON(struct {
			cli.JSONKey
			Slot       uint16       `json:"slot"`
			Shard      uint32       `json:"shard"`
			MapVersion uint64       `json:"map_version"`
			Replicas   []replicaRow `json:"replicas"`
			Pinned     bool         `json:"pinned,omitempty"`
			From       string       `json:"from,omitempty"`
			To         string       `json:"to,omitempty"`
			Tag        string       `json:"tag,omitempty"`
		}{
			a.KeyFormat.JSON(oid), place.Slot, place.Shard, place.MapVersion, replicas, place.Pinned,
			a.KeyFormat.Bound(place.From), a.KeyFormat.Bound(place.To), a.KeyFormat.Bound(place.Tag),
		})
	}
	rows := make([][]any, len(replicas))
	for i, r := range replicas {
		rows[i] = []any{groupname.Label(place.Shard), r.Replica, r.Address, cli.OrDash(r.Role)}
	}
	if err := a.WriteTable([]string{"group", "replica", "address", "role"}, rows); err != nil {
		return err
	}
	how := "in"
	if place.Pinned {
		how = "pinned to"
	}
	_, err := fmt.Fprintf(a.Out, "\n%s is %s slot %d%s, which shard %d serves (shard map version %d).\n",
		a.KeyFormat.Display(oid), how, place.Slot, a.slotOrigin(place), place.Shard, place.MapVersion)
	return err
}

// slotOrigin describes the hash tag or the key range that determines the key's slot, if there is one.
func (a *app) slotOrigin(place clerk.Place) string {
	switch {
	case place.Tag != "":
		return fmt.Sprintf(" (hash tag %s)", a.KeyFormat.Display(place.Tag))
	case place.From+place.To == "":
		return ""
	case place.From == "":
		return fmt.Sprintf(" (keys below %s)", a.KeyFormat.Display(place.To))
	case place.To == "":
		return fmt.Sprintf(" (keys from %s)", a.KeyFormat.Display(place.From))
	default:
		return fmt.Sprintf(" (keys from %s and below %s)", a.KeyFormat.Display(place.From), a.KeyFormat.Display(place.To))
	}
}
