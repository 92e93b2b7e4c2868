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
	"github.com/viewline/viewline/internal/admin/operator/tracer"
	"github.com/viewline/viewline/internal/parts/trace"
)

var errNoneTraced = cli.NewError(cli.ExitUnavailable, "no node could be traced", "check the nodes with: viewline status")

func (a *app) traceCommand() *cobra.Command {
	var (
		groups, kinds []string
		filter        trace.Filter
		duration      time.Duration
	)
	cmd := &cobra.Command{
		Use: "trace", Short: "Print what the replicas do, as it happens",
		Long: `Print the events of all nodes until Ctrl-C: changes of a replica's state, replication messages, log
entries and requests. It starts with each node's recent view changes. Events show keys, but never
values. With -o json, the output is a recording in JSON Lines.

Under load, nodes sample transactions and send messages in bursts. A narrower filter loses less,
and --txn is never sampled. Nodes that restart or join are followed; those that cannot be traced
are reported on standard error. Tracing requires the administer grant.

The exit code is 2 if no node could be traced.`,
		Example: `  viewline trace --group 1 --kind message,replica
  viewline trace --for 10s -o json > recording.jsonl`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := parseTraceFilter(&filter, groups, kinds); err != nil {
				return err
			}
			if cmd.Flags().Changed("for") && duration <= 0 {
				return cli.Usagef("--for must be greater than 0")
			}
			return a.trace(cmd.Context(), filter, duration)
		},
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&groups, "group", nil, "only these groups: shard numbers or coordinator")
	flags.StringSliceVar(&kinds, "kind", nil, "only these kinds: replica, message, entry, request")
	flags.StringVar(&filter.Txn, "txn", "", "only the transaction with this `ID`")
	flags.BoolVar(&filter.Heartbeats, "heartbeats", false, "include heartbeats and periodic requests")
	flags.DurationVar(&duration, "for", 0, "stop after this time (default: at Ctrl-C)")
	cli.CommandLineOnly(flags, "group", "kind", "txn", "heartbeats", "for")
	return cmd
}

func parseTraceFilter(filter *trace.Filter, groups, kinds []string) error {
	for _, name := range groups {
		group, err := cli.ParseGroup(name)
		if err != nil {
			return err
		}
		filter.Groups = append(filter.Groups, group)
	}
	for _, kind := range kinds {
		filter.Kinds = append(filter.Kinds, trace.Kind(kind))
	}
	if err := filter.Validate(); err != nil {
		return cli.Usage(err)
	}
	switch {
	case slices.Contains(filter.Kinds, trace.KindFault):
		return cli.Usagef("nodes report no faults; the kinds are replica, message, entry and request")
	case filter.Txn != "" && len(kinds) > 0 && !slices.Contains(filter.Kinds, trace.KindEntry) && !slices.Contains(filter.Kinds, trace.KindRequest):
		return cli.Usagef("--txn selects only the kinds entry and request")
	}
	return nil
}

// trace prints events until ctx ends or, if it is not 0, duration has passed.
func (a *app) trace(ctx context.Context, filter trace.Filter, duration time.Duration) (err error) {
	groups, stop, err := a.WatchGroups(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	for _, id := range filter.Groups {
		if _, err := onlyGroup(groups(), id); err != nil {
			return err
		}
	}
	if duration > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, duration)
		defer cancel()
	}
	notices := &traceNotices{app: a, failed: map[string]bool{}}
	follower := tracer.Tracer{Groups: groups, Dial: a.DialOptions, Events: a.writeEvents, Nodes: notices.update}
	if err := follower.Run(ctx, filter); err != nil || notices.traced {
		return err
	}
	return errNoneTraced
}

func (a *app) writeEvents(events []trace.Event) error {
	if a.Output == "json" {
		return trace.WriteRecording(a.Out, events...)
	}
	var text strings.Builder
	for i := range events {
		fmt.Fprintf(&text, "%s %s\n", time.UnixMicro(events[i].Time).Format("15:04:05.000000"), &events[i])
	}
	_, err := fmt.Fprint(a.Out, text.String())
	return err
}

// traceNotices reports when a node's stream fails and when it is open again.
type traceNotices struct {
	app    *app
	failed map[string]bool
	traced bool // some stream has been open
}

func (n *traceNotices) update(nodes map[string]error) error {
	for _, address := range slices.Sorted(maps.Keys(nodes)) {
		err := nodes[address]
		switch {
		case errors.Is(err, operator.ErrDenied):
			return err
		case errors.Is(err, tracer.ErrConnecting):
			continue
		}
		if err != nil && !n.failed[address] {
			fmt.Fprintf(n.app.Err, "viewline: no events from %s: %v; retrying\n", address, err)
		} else if err == nil && n.failed[address] {
			fmt.Fprintf(n.app.Err, "viewline: now tracing %s\n", address)
		}
		n.failed[address], n.traced = err != nil, n.traced || err == nil
	}
	return nil
}
