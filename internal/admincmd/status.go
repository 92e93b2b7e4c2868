package admincmd

import (
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/server/config"
)

// errNotServing: a group of the cluster does not serve.
var errNotServing = cli.NewError(cli.ExitUnavailable, "not every group serves", "")

func (a *app) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", GroupID: "use", Short: "Show every replica, and what the cluster can still lose",
		Long: `Ask every node for the state of its replica: its role, its view, the ends of its log (op) and of what is committed, and how
far it lags. If the members of a group were ever changed, its epoch says how many times. If some groups run on Raft, there is
a column for the backend. If the nodes are on several machines, a line says how many primaries each of them has.
The last line says which failures the cluster can still survive. The exit code is 2 while a group does not serve.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			defer func() { err = cli.InterruptedRequest(cmd.Context(), err) }()
			ctx, cancel := a.WithTimeout(cmd.Context())
			defer cancel()
			groups, by, err := a.Topology(ctx)
			if err != nil {
				return err
			}
			replicas := operator.Ask(ctx, groups, a.DialOptions...)
			assessment := operator.Assess(replicas)
			if err := a.writeStatus(replicas, assessment, by); err != nil {
				return err
			}
			if assessment.Health == operator.Waiting || assessment.Health == operator.Down {
				return errNotServing
			}
			return nil
		},
	}
}

func (a *app) writeStatus(replicas []operator.Replica, assessment operator.Assessment, by *cli.Placement) error {
	if a.Output == "json" {
		said := map[string]any{"replicas": replicas, "assessment": assessment, "machines": operator.Machines(replicas)}
		if by.Text(a.KeyFormat) != "" {
			said["placement"] = by.JSON(a.KeyFormat)
		}
		return a.WriteJSON(said)
	}
	columns := []string{"group", "replica", "address", "role", "state", "durability", "log", "view", "op", "commit", "lag"}
	// Most clusters have one backend, and most groups still have their initial members.
	others := slices.ContainsFunc(replicas, func(r operator.Replica) bool { return r.Backend != "" && r.Backend != config.BackendVR })
	epochs := slices.ContainsFunc(replicas, func(r operator.Replica) bool { return r.Epoch > 0 })
	if epochs {
		columns = slices.Insert(columns, epochColumn, "epoch")
	}
	if others {
		columns = slices.Insert(columns, backendColumn, "backend")
	}
	rows := make([][]any, len(replicas))
	for i := range replicas {
		if rows[i] = statusRow(&replicas[i]); epochs {
			rows[i] = slices.Insert(rows[i], epochColumn, epochOf(&replicas[i]))
		}
		if others {
			rows[i] = slices.Insert(rows[i], backendColumn, any(cli.OrDash(replicas[i].Backend)))
		}
	}
	if err := a.WriteTable(columns, rows); err != nil {
		return err
	}
	text := assessment.Sentence
	for _, line := range []string{operator.Leaders(operator.Machines(replicas)), operator.Crowded(replicas), operator.History(replicas), operator.HeldBack(replicas), operator.Memory(replicas), operator.Certificates(replicas, time.Now()), operator.Upgradable(assessment.Groups), operator.Differing(replicas), operator.Foreign(replicas), operator.DifferentSettings(replicas), operator.BeingRestored(replicas)} {
		if line != "" {
			text = line + "\n" + text
		}
	}
	_, err := fmt.Fprintf(a.Out, "\n%s\n", by.Text(a.KeyFormat)+a.WithProgramName(text))
	return err
}

// The columns of the epoch and the backend, if present. The epoch is inserted first.
const (
	epochColumn   = 7
	backendColumn = 5
)

func epochOf(r *operator.Replica) any {
	if r.Error != "" {
		return "-"
	}
	return r.Epoch
}

func statusRow(r *operator.Replica) []any {
	group := fmt.Sprintf("shard %d", r.Group)
	if r.Group == route.CoordinatorGroup {
		group = "coordinator"
	}
	if r.Error != "" {
		return []any{group, r.Replica, r.Address, "-", "no answer", "-", "-", "-", "-", "-", "-"}
	}
	state := r.Status
	switch {
	case r.Failure != "":
		state += ": " + r.Failure
	case r.Reason != "":
		state += ": " + r.Reason
	case r.Serving:
		state += ", serving"
	}
	if total := r.Counters["checkpoint_fetch_total_bytes"]; total > 0 {
		state += fmt.Sprintf(", has %s of a checkpoint of %s", cli.FormatBytes(int64(r.Counters["checkpoint_fetch_done_bytes"])), cli.FormatBytes(int64(total)))
	}
	if r.Counters["forced"] > 0 {
		state += ", was forced"
	}
	return []any{group, r.Replica, r.Address, r.Role, state, r.Durability, r.Log, r.View, r.Op, r.Commit, r.Lag}
}
