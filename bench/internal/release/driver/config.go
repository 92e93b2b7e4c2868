package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/benchload/metadata"
)

// config describes the cluster and its load.
type config struct {
	program     string
	cluster     bench.OwnOptions
	load        bench.Options
	speculative bool
	watchAll    bool
	idleWatches uint
	log         logKeys
}

// hasProbe reports whether the load's operation is an alternate.Probe.
func (c config) hasProbe() bool {
	kind := benchload.Kind(c.load.Kind)
	return kind.TimesEvents() || kind == benchload.Lease
}

// hasOwnKind reports whether the load's kind is one that package bench lacks.
func (c config) hasOwnKind() bool {
	return c.hasProbe() || slices.Contains([]bench.Kind{metadataKind, scanKind, idleKind}, c.load.Kind)
}

// clerkOptions returns the options of all clerks.
func (c config) clerkOptions() benchload.ClerkOptions {
	options := benchload.ClerkOptions{ConsistentReads: c.load.ConsistentReads}
	if c.speculative {
		options.Concurrency = string(bench.Dependencies)
	}
	return options
}

// parse reads a subset of the flags of `viewline bench`. The load's defaults are set here, and so equal in all builds.
func parse(arguments []string) (c config, err error) {
	flags := flag.NewFlagSet("driver", flag.ContinueOnError)
	flags.StringVar(&c.program, "viewline", "", "path of the program that runs the nodes")
	flags.IntVar(&c.cluster.Shards, "shards", 1, "number of shards")
	flags.StringVar(&c.cluster.Backend, "backend", "vr", "vr or raft")
	flags.StringVar(&c.cluster.Log, "log", "", "wal or bbolt; by default, the build chooses")
	flags.BoolVar(&c.cluster.Leases, "leases", false, "allow lease-based reads")
	flags.BoolVar(&c.cluster.TLS, "tls", false, "use TLS")
	flags.BoolVar(&c.cluster.Together, "together", true, "run three processes instead of one per replica")
	placement := flags.String("placement", "hash", "hash or range")
	flags.StringVar((*string)(&c.load.Kind), "kind", "txn",
		"txn, put, get, scan, idle, metadata, event-key, event-prefix or lease")
	flags.BoolVar(&c.watchAll, "watch-all", false, "add a watch of all keys")
	flags.UintVar(&c.idleWatches, "idle-watches", 0, "add this many watches of keys that nothing writes")
	flags.StringVar(&c.load.Mix, "mix", "", "operations of metadata: all, list or list-view")
	flags.BoolVar(&c.load.ConsistentReads, "consistent-reads", false, "set clerk.Options.ConsistentReads")
	flags.BoolVar(&c.speculative, "speculative", false, "set clerk.Options.Concurrency to Speculative")
	flags.BoolVar(&c.load.Sequential, "sequential", false, "with kind txn: read the keys one after another")
	flags.StringVar((*string)(&c.log), "append", "", "with kind txn: append to a log with stamped or unordered keys")
	flags.IntVar(&c.load.Callers, "callers", benchload.Callers, "concurrent operations")
	flags.IntVar(&c.load.Clerks, "clerks", 4, "clerks that the callers share, at most one per caller")
	flags.IntVar(&c.load.Keys, "keys", benchload.Keys, "number of keys")
	flags.IntVar(&c.load.ValueBytes, "value-bytes", benchload.ValueBytes, "size of a value")
	flags.IntVar(&c.load.Reads, "reads", 2, "keys that a transaction reads")
	flags.IntVar(&c.load.Writes, "writes", 2, "keys that a transaction writes")
	flags.IntVar(&c.load.Shards, "spread", 1, "shards that a transaction touches")
	flags.Float64Var(&c.load.Theta, "theta", 0, "Zipf skew of the keys")
	flags.Uint64Var(&c.load.Seed, "seed", 1, "seed of the keys' names and choice")
	if err := flags.Parse(arguments); err != nil {
		return c, err
	}
	c.load.Clerks, c.load.Prefix = min(c.load.Clerks, c.load.Callers), fmt.Sprintf("bench/%016x", c.load.Seed)
	switch {
	case flags.NArg() > 0:
		return c, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case c.hasProbe() && c.load.Callers != 1:
		return c, fmt.Errorf("kind %s needs --callers 1", c.load.Kind)
	case !c.hasOwnKind() && !slices.Contains([]bench.Kind{bench.Transaction, bench.Put, bench.Get}, c.load.Kind):
		return c, fmt.Errorf("unsupported kind %q", c.load.Kind)
	case c.load.Kind == scanKind && c.load.ValueBytes < 8:
		return c, errors.New("kind scan needs values of at least 8 bytes")
	case c.load.Mix != "" && c.load.Kind != metadataKind:
		return c, fmt.Errorf("kind %s has no mixes", c.load.Kind)
	case c.log != "" && c.log != unorderedKeys && c.log != stampedKeys:
		return c, fmt.Errorf("unsupported keys of a log %q", c.log)
	case c.log != "" && c.load.Kind != bench.Transaction:
		return c, fmt.Errorf("kind %s cannot append to a log", c.load.Kind)
	case c.log != "" && c.load.Sequential:
		return c, errors.New("a transaction that appends to a log cannot read in sequence")
	case min(c.load.Clerks, c.load.Keys, c.load.ValueBytes, c.load.Shards, c.load.Reads+c.load.Writes) < 1:
		return c, errors.New("callers, clerks, keys, value bytes, spread, and reads or writes must be positive")
	case *placement == "range":
		c.cluster.Ranged, c.load.Prefix = c.load.Keys, bench.RangedPrefix
	case *placement != "hash":
		return c, fmt.Errorf("unsupported placement %q", *placement)
	}
	numbers := c.load
	if c.hasOwnKind() { // package bench does not know it, but can check the other options
		numbers.Kind, numbers.Mix = bench.Get, ""
	}
	return c, errors.Join(numbers.Validate(), metadata.Mix(c.load.Mix).Validate())
}
