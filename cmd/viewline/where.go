package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
)

func (a *app) whereCommand() *cobra.Command {
	return &cobra.Command{
		Use: "where OID", GroupID: "use", Short: "Show which shard serves an object, and at which addresses",
		Long: `Ask the coordinator for the shard that serves an object, and for the shard's replicas. The object need not exist. While the
coordinator knows no primary of the shard, the replicas have no role.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			oids, err := a.keyFormat.parseKeys(arguments...)
			if err != nil {
				return err
			}
			return a.withClerk(cmd.Context(), func(ctx context.Context, c *clerk.Clerk) error {
				place, err := c.WhoServes(ctx, oids[0])
				if err != nil {
					return err
				}
				return a.writePlace(oids[0], place)
			})
		},
	}
}

// placedReplica is a replica in the output of where.
type placedReplica struct {
	Replica uint32 `json:"replica"`
	Address string `json:"address"`
	Role    string `json:"role,omitempty"`
}

func replicasOf(place clerk.Place) []placedReplica {
	replicas := make([]placedReplica, len(place.Members))
	for i, member := range place.Members {
		replicas[i] = placedReplica{Replica: member.Replica, Address: member.Address}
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

func (a *app) writePlace(oid string, place clerk.Place) error {
	replicas := replicasOf(place)
	if a.output == "json" {
		return a.json(struct {
			name
			Slot       uint16          `json:"slot"`
			Shard      uint32          `json:"shard"`
			MapVersion uint64          `json:"map_version"`
			Replicas   []placedReplica `json:"replicas"`
			Pinned     bool            `json:"pinned,omitempty"`
			From       string          `json:"from,omitempty"`
			To         string          `json:"to,omitempty"`
		}{a.keyFormat.name(oid), place.Slot, place.Shard, place.MapVersion, replicas, place.Pinned, a.keyFormat.bound(place.From), a.keyFormat.bound(place.To)})
	}
	rows := make([][]any, len(replicas))
	for i, r := range replicas {
		rows[i] = []any{groupTitle(place.Shard), r.Replica, r.Address, orDash(r.Role)}
	}
	if err := a.table([]string{"group", "replica", "address", "role"}, rows); err != nil {
		return err
	}
	how := "in"
	if place.Pinned {
		how = "pinned to"
	}
	_, err := fmt.Fprintf(a.out, "\n%s is %s slot %d%s, which shard %d serves by version %d of the map.\n",
		a.keyFormat.word(oid), how, place.Slot, a.rangeOf(place), place.Shard, place.MapVersion)
	return err
}

// rangeOf names the range of an object, if that has decided where it lies.
func (a *app) rangeOf(place clerk.Place) string {
	switch {
	case place.From+place.To == "":
		return ""
	case place.From == "":
		return fmt.Sprintf(" (names below %s)", a.keyFormat.word(place.To))
	case place.To == "":
		return fmt.Sprintf(" (names from %s)", a.keyFormat.word(place.From))
	default:
		return fmt.Sprintf(" (names from %s and below %s)", a.keyFormat.word(place.From), a.keyFormat.word(place.To))
	}
}
