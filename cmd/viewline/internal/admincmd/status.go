package admincmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/route"
)

// errNotServing means that at least one group is not serving.
var errNotServing = cli.NewError(cli.ExitUnavailable, "not every group is serving", "")

func (a *app) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the state of every replica and the cluster's fault tolerance",
		Long: `Show the state of every replica: its role, its view, the last operation in its log (OP), the last
committed operation (COMMIT), and its lag. EPOCH, the number of membership changes, appears once a
group has had one. BACKEND appears if a group uses Raft. If the nodes are on several machines, a
line shows the number of primaries on each. Another shows the nodes' versions, as VERSION+COMMIT.

Once a shard has spilled to disk, DISK shows the size of its data files, HITS the share of their
reads that the row cache served, and SLOWED the commits that had to wait, since the replica started.
In JSON, see the counters disk_bytes, row_cache_hits, row_cache_misses and writes_slowed.

A line names the shards whose commits wait for a coordinator's primary on another host, at least 5 ms
away. In JSON, see distant_shards.

The line "History" says how far back all shards can be read now. In JSON, see oldest_snapshot.

If the nodes run with --zone, a line says whether the cluster survives the loss of one. In JSON, see zones.

A line says if timestamps are ahead of the clocks. In JSON, see timestamps_ahead_seconds.

An administrator also sees the nodes that have no data because there are too few shards.

The last line states which further failures the cluster can tolerate. The exit code is 2 if a group
is not serving.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			defer func() { err = cli.InterruptedRequest(cmd.Context(), err) }()
			ctx, cancel := a.WithTimeout(cmd.Context())
			defer cancel()
			groups, placement, err := a.Topology(ctx)
			if errors.Is(err, route.ErrNoMap) {
				return a.writeStatusWithoutMap(cmd.Context())
			}
			if err != nil {
				return err
			}
			replicas := operator.Survey(ctx, groups, a.DialOptions...)
			assessment := operator.AssessRunning(replicas)
			serving := assessment.Health != operator.Waiting && assessment.Health != operator.Down
			var notes []string
			if serving && a.Output != "json" {
				notes = append(notes, a.idleNodesNote(ctx, groups))
			}
			if err := a.writeStatus(replicas, assessment, placement, notes...); err != nil {
				return err
			}
			if !serving {
				return errNotServing
			}
			return nil
		},
	}
}

// writeStatusWithoutMap prints the state of the coordinator alone.
func (a *app) writeStatusWithoutMap(ctx context.Context) error {
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	replicas, err := operator.SurveyWithoutMap(ctx, a.Coordinators, a.DialOptions...)
	if err != nil {
		return cli.WithHint(fmt.Errorf("%w: %w", route.ErrNoMap, err), "see the logs of its nodes")
	}
	const note = "The shards are not shown, because the coordinator has no shard map."
	if err := a.writeStatus(replicas, operator.AssessWithoutMap(replicas), &cli.Placement{}, note); err != nil {
		return err
	}
	return errNotServing
}

// writeStatus prints a survey. The notes that are not empty precede its warnings.
func (a *app) writeStatus(
	replicas []operator.Replica, assessment operator.Assessment, placement *cli.Placement, notes ...string,
) error {
	if a.Output == "json" {
		result := map[string]any{"replicas": replicas, "assessment": assessment, "machines": operator.Machines(replicas)}
		if placement.Text(a.KeyFormat) != "" {
			result["placement"] = placement.JSON(a.KeyFormat)
		}
		if distant := operator.DistantShards(replicas); len(distant) > 0 {
			result["distant_shards"] = distant
		}
		if oldest := operator.OldestSnapshotOf(replicas); oldest != nil {
			result["oldest_snapshot"] = oldest
		}
		if ahead := operator.TimestampsAhead(replicas); ahead > 0 {
			result["timestamps_ahead_seconds"] = ahead.Seconds()
		}
		if zones := operator.ZonesOf(replicas); zones != nil {
			result["zones"] = zones
		}
		return a.WriteJSON(result)
	}
	columns := []string{"group", "replica", "address", "role", "state", "durability", "log", "view", "op", "commit", "lag"}
	// Most clusters have one backend, and most groups still have their initial members.
	showBackend := slices.ContainsFunc(replicas, func(r operator.Replica) bool { return r.Backend != "" && r.Backend != config.BackendVR })
	showEpoch := slices.ContainsFunc(replicas, func(r operator.Replica) bool { return r.Epoch > 0 })
	if showEpoch {
		columns = slices.Insert(columns, epochColumn, "epoch")
	}
	if showBackend {
		columns = slices.Insert(columns, backendColumn, "backend")
	}
	showDisk := slices.ContainsFunc(replicas, func(r operator.Replica) bool { return operator.DiskUseOf(&r) != nil })
	if showDisk {
		columns = append(columns, "disk", "hits", "slowed")
	}
	rows := make([][]any, len(replicas))
	for i := range replicas {
		rows[i] = statusRow(&replicas[i])
		if showEpoch {
			rows[i] = slices.Insert(rows[i], epochColumn, epochOf(&replicas[i]))
		}
		if showBackend {
			rows[i] = slices.Insert(rows[i], backendColumn, any(cli.OrDash(replicas[i].Backend)))
		}
		if showDisk {
			rows[i] = append(rows[i], diskCells(operator.DiskUseOf(&replicas[i]))...)
		}
	}
	if err := a.WriteTable(columns, rows); err != nil {
		return err
	}
	text := assessment.Sentence
	notes = append(notes, operator.ZonesOf(replicas).Note(assessment))
	for _, line := range append(operator.Warnings(replicas, assessment, time.Now()), notes...) {
		if line != "" {
			text = line + "\n" + text
		}
	}
	now := time.Now().Add(operator.TimestampsAhead(replicas))
	facts := versionLine(replicas) + operator.OldestSnapshotOf(replicas).Line(now) + placement.Text(a.KeyFormat)
	_, err := fmt.Fprintf(a.Out, "\n%s\n", facts+a.WithProgramName(text))
	return err
}

// versionLine returns the version of the nodes that report one. If they differ, it lists the nodes of each version.
func versionLine(replicas []operator.Replica) string {
	nodes := map[string][]string{}
	for _, r := range replicas {
		if r.Version != "" && !slices.Contains(nodes[r.Version], r.Address) {
			nodes[r.Version] = append(nodes[r.Version], r.Address)
		}
	}
	versions := slices.Sorted(maps.Keys(nodes))
	switch len(versions) {
	case 0:
		return ""
	case 1:
		return "Version: " + versions[0] + "\n"
	}
	for i, version := range versions {
		versions[i] += " at " + strings.Join(nodes[version], ", ")
	}
	return "Versions: " + strings.Join(versions, "; ") + "\n"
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

func diskCells(disk *operator.DiskUse) []any {
	if disk == nil {
		return []any{"-", "-", "-"}
	}
	hits := "-"
	if reads := disk.CacheHits + disk.CacheMisses; reads > 0 {
		hits = fmt.Sprintf("%d%%", 100*disk.CacheHits/reads)
	}
	return []any{cli.FormatBytes(int64(disk.Bytes)), hits, disk.WritesSlowed}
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
	if cause, _, _ := strings.Cut(operator.Sickness(r), ":"); cause != "" { // the last line has the details
		state += ", " + cause
	}
	backend := counters.OfReplication(r.Counters)
	if total := backend.FetchTotalBytes; total > 0 {
		state += fmt.Sprintf(", fetched %s of a %s checkpoint",
			cli.FormatBytes(int64(backend.FetchedBytes)), cli.FormatBytes(int64(total)))
	}
	if backend.WasForced {
		state += ", was forced"
	}
	return []any{group, r.Replica, r.Address, r.Role, state, r.Durability, r.Log, r.View, r.Op, r.Commit, r.Lag}
}
