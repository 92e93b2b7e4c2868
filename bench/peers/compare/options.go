package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/bench/peers/internal/features"
	"github.com/viewline/viewline/bench/peers/internal/loads"
	"github.com/viewline/viewline/internal/measure/runner"
)

// latestRelease is the commit of release 1.5.0.
const latestRelease = "d50b9eba"

// The values of -o.
const (
	formatTable = "table"
	formatJSON  = "json"
)

// options are the parsed arguments.
type options struct {
	with, new          string
	rows, sizes        string
	setup              features.Setup
	pairs, busyRetries int
	clients            int
	seed               uint64
	warmUp, duration   time.Duration // 0: that of the row
	loadFlags          []string      // of both sides
	newFlags, newEnv   string
	etcd, postgres     string
	results, csv       string
	format             string
	wide               bool
}

func (o *options) flags() *flag.FlagSet {
	flags := flag.NewFlagSet("compare", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.StringVar(&o.with, "with", latestRelease, "the other side: a commit, a viewline program, etcd, postgres, "+
		"badger, bbolt,\nor peers for each row's own; the default is the latest release")
	flags.StringVar(&o.new, "new", "", "a commit or a viewline program to measure instead of this tree")
	flags.StringVar(&o.rows, "rows", "", "names, patterns such as 'tree-*', or groups, separated by commas; "+
		"NAME:SIZE sizes a feature\nor a cost (default: the first group that suits --with)")
	flags.StringVar(&o.sizes, "sizes", "1", "factors for the sizes of features and costs, such as 0.1,1")
	flags.StringVar((*string)(&o.setup), "setup", string(features.Single),
		"the cluster of features: single for one node, or vr, raft or tls for three")
	flags.IntVar(&o.pairs, "pairs", 6, "pairs of new systems for each row; fewer than 3 give no verdict")
	flags.IntVar(&o.busyRetries, runner.BusyRetriesFlag, runner.BusyRetriesDefault, runner.BusyRetriesUsage)
	flags.IntVar(&o.clients, "clients", 4, "clients that the callers of a load share")
	flags.Uint64Var(&o.seed, "seed", 1, "seed of the keys, values and shapes")
	flags.DurationVar(&o.duration, "duration", 0, fmt.Sprintf("measured time of each side (default: %v for a load, "+
		"%v if it takes no turns, %v for a feature)", loadDuration, wholeRunDuration, featureDuration))
	flags.DurationVar(&o.warmUp, "warm-up", 0, "time before that (default: a fifth of it)")
	flags.StringVar(&o.newFlags, "new-flags", "", "load flags for the new side only, separated by spaces")
	flags.StringVar(&o.newEnv, "new-env", "", "NAME=VALUE for the programs of the new side only, separated by spaces")
	flags.StringVar(&o.etcd, "etcd", "etcd", "path of the etcd binary")
	flags.StringVar(&o.postgres, "postgres", "", "directory of PostgreSQL's programs (default: the PATH, or Debian's)")
	flags.StringVar(&o.results, "results", "", "append each pair to this file, and skip the pairs that it already has")
	flags.StringVar(&o.csv, "csv", "", "also write the medians and ratios to this CSV file")
	flags.StringVar(&o.format, "o", formatTable, "output format: table or json")
	flags.BoolVar(&o.wide, "wide", false, "print all figures of both sides, such as fsyncs and reads under a lease")
	return flags
}

func parse(arguments []string) (o options, err error) {
	if i := slices.Index(arguments, "--"); i >= 0 {
		arguments, o.loadFlags = arguments[:i], arguments[i+1:]
	}
	flags := o.flags()
	if err := flags.Parse(arguments); err != nil {
		return o, fmt.Errorf("%w; --help lists the flags, and load flags follow --", err)
	}
	isMalformed := func(variable string) bool { return strings.IndexByte(variable, '=') < 1 }
	switch {
	case flags.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case min(o.pairs, o.clients) < 1:
		return o, errors.New("--pairs and --clients must be positive")
	case min(o.warmUp, o.duration) < 0 || o.busyRetries < 0:
		return o, errors.New("--warm-up, --duration and --busy-retries must not be negative")
	case o.format != formatTable && o.format != formatJSON:
		return o, fmt.Errorf("-o is %q, and must be table or json", o.format)
	case !slices.Contains([]features.Setup{features.Single, features.VR, features.Raft, features.TLS}, o.setup):
		return o, fmt.Errorf("--setup is %q, and must be single, vr, raft or tls", o.setup)
	case slices.ContainsFunc(strings.Fields(o.newEnv), isMalformed):
		return o, fmt.Errorf("--new-env is %q, and must have the form NAME=VALUE", o.newEnv)
	}
	return o, nil
}

const usage = `usage: go run -C bench/peers ./compare [FLAG...] [-- LOAD-FLAG...]

Compares this tree with another build or another system, and prints ratios with 95 % confidence intervals. Paths are
relative to the repository's root. For example:

  --with HEAD~1 --rows txn1,transfer --pairs 6
  --with HEAD --rows txn2 --new-flags --leases -- --backend raft --shards 4
  --with postgres --rows transfer,import-csv
  --with peers --rows 'tree-*' --sizes 0.1,1

`

// help lists the flags and the rows.
func help() string {
	var text strings.Builder
	text.WriteString(usage + "Flags:\n")
	flags := new(options).flags()
	flags.SetOutput(&text)
	flags.PrintDefaults()
	text.WriteString("\nLoad flags, which change the rows of the group loads:\n" + loads.FlagsHelp())
	group := ""
	for _, r := range allRows() {
		if r.group != group {
			group = r.group
			fmt.Fprintf(&text, "\nRows of the group %s, with their peers:\n", group)
		}
		fmt.Fprintf(&text, "  %-23s%-16s%s\n", r.name, strings.Join(r.peers, ", "), r.description)
	}
	return text.String()
}
