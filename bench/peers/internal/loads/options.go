package loads

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/peers/internal/side"
)

// flags returns the flags that change a row. They are named as those of `viewline bench`.
func (r *Row) flags() *flag.FlagSet {
	flags := flag.NewFlagSet("load", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.IntVar(&r.Callers, "callers", r.Callers, "concurrent operations")
	flags.IntVar(&r.Keys, "keys", r.Keys, "number of keys")
	flags.IntVar(&r.ValueBytes, "value-bytes", r.ValueBytes, "size of a value")
	flags.Float64Var(&r.Theta, "theta", r.Theta, "Zipf skew of the keys")
	flags.IntVar(&r.Reads, "reads", r.Reads, "keys that a transaction reads")
	flags.IntVar(&r.Writes, "writes", r.Writes, "keys that a transaction writes")
	flags.IntVar(&r.Spread, "spread", r.Spread, "shards that a transaction touches, if there are that many")
	flags.BoolVar(&r.Sequential, "sequential", r.Sequential, "read a transaction's keys one after another")
	flags.StringVar((*string)(&r.Append), "append", string(r.Append), "append to a log with stamped or unordered keys")
	flags.StringVar((*string)(&r.Mix), "mix", string(r.Mix), "operations of metadata: all, list or list-view")
	flags.BoolVar(&r.WatchAll, "watch-all", r.WatchAll, "add a watch of all keys")
	flags.IntVar(&r.IdleWatches, "idle-watches", r.IdleWatches, "add this many watches of keys that nothing writes")
	flags.BoolVar(&r.ConsistentReads, "consistent-reads", r.ConsistentReads, "set clerk.Options.ConsistentReads")
	flags.BoolVar(&r.Speculative, "speculative", r.Speculative, "use clerk.Speculative")
	flags.IntVar(&r.Shards, "shards", r.Shards, "number of shards")
	flags.BoolVar(&r.Ranged, "ranged", r.Ranged, "place the keys by range instead of by hash")
	flags.StringVar(&r.Backend, "backend", r.Backend, "vr or raft")
	flags.StringVar(&r.Log, "log", r.Log, "wal or bbolt; by default, the build chooses")
	flags.BoolVar(&r.Leases, "leases", r.Leases, "allow lease-based reads")
	flags.BoolVar(&r.TLS, "tls", r.TLS, "use TLS")
	flags.BoolVar(&r.Apart, "apart", r.Apart, "run one process for each replica instead of three in all")
	flags.BoolVar(&r.AllMembers, "etcd-all-members", r.AllMembers, "let etcd's client use all members, not the leader")
	flags.IntVar(&r.Connections, "connections", r.Connections, "size of PostgreSQL's pool; by default, tuned for the row")
	return flags
}

// FlagsHelp describes the flags of With, one on each line.
func FlagsHelp() string {
	var text strings.Builder
	new(Row).flags().VisitAll(func(f *flag.Flag) { fmt.Fprintf(&text, "  --%-18s%s\n", f.Name, f.Usage) })
	return text.String()
}

// With returns the row that some flags make of r.
func (r Row) With(arguments []string) (Row, error) {
	flags := r.flags()
	if err := flags.Parse(arguments); err != nil {
		return r, err
	}
	if flags.NArg() > 0 {
		return r, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	return r, r.validate()
}

func (r Row) validate() error {
	switch {
	case min(r.Callers, r.Keys, r.ValueBytes, r.Shards, r.Spread, r.Reads+r.Writes) < 1:
		return errors.New("callers, keys, value bytes, shards, spread, and reads or writes must be positive")
	case min(r.IdleWatches, r.Connections) < 0:
		return errors.New("idle watches and connections must not be negative")
	case r.Kind.timesItself() && r.Callers != 1:
		return errors.New("it needs exactly one caller")
	case r.Kind == Scan && r.ValueBytes < 8:
		return errors.New("it needs values of at least 8 bytes")
	case r.Mix != "" && r.Kind != Metadata:
		return errors.New("it has no mixes")
	case r.Append != "" && r.Append != unorderedKeys && r.Append != stampedKeys:
		return fmt.Errorf("--append is %q, and must be %s or %s", r.Append, stampedKeys, unorderedKeys)
	case r.hasOwnTransaction() && r.Kind != Txn:
		return errors.New("--append and --sequential need a row of transactions")
	case r.HTTP && r.TLS:
		return errors.New("its gateway does not use TLS")
	}
	numbers := bench.Options{
		Kind: bench.Transaction, Callers: r.Callers, Keys: r.Keys, ValueBytes: r.ValueBytes, Theta: r.Theta,
		Reads: r.Reads, Writes: r.Writes, Shards: r.spread(),
	}
	return errors.Join(numbers.Validate(), r.clusterOptions().Validate(), r.Mix.Validate())
}

// RunsOn reports whether a peer has a counterpart of the load.
func (r Row) RunsOn(peer string) bool {
	if r.onlyViewline || r.hasOwnTransaction() || r.WatchAll || r.IdleWatches > 0 {
		return false
	}
	switch peer {
	case side.Etcd: // it cannot add to a value
		return r.Kind != Bounded
	case side.Postgres: // it has no queue recipe, watches or gateway, and only inserts if it reads nothing
		return r.Kind != Queue && !r.Kind.timesEvents() && !r.HTTP && r.Reads > 0
	default:
		return false
	}
}

// PeersTakeTurns reports whether a peer can be measured in short turns. On hot keys, the peers retry a transaction
// until it wins, and their callers collect there over seconds. Each turn would release them, and so measure an easier
// load.
func (r Row) PeersTakeTurns() bool {
	isSkewed := r.Theta > 0 || r.Keys < r.Callers
	return r.Kind != Queue && (r.Kind != Txn || !isSkewed)
}

// spread returns the number of shards that a transaction touches.
func (r Row) spread() int { return min(r.Shards, r.Spread, max(r.Reads, r.Writes)) }

// hasOwnTransaction reports whether a transaction is more than store.update.
func (r Row) hasOwnTransaction() bool { return r.Sequential || r.Append != "" }

func (r Row) clusterOptions() bench.OwnOptions {
	options := bench.OwnOptions{
		Shards: r.Shards, Backend: r.Backend, Log: r.Log, Leases: r.Leases, TLS: r.TLS, Together: !r.Apart,
		HashTags: r.HashTags,
	}
	if r.Ranged {
		options.Ranged = r.Keys
	}
	return options
}

// prefix returns the prefix of the keys. Between builds, each round has new keys, and so a new placement by hash.
func (r Row) prefix(spec side.Spec) string {
	if r.Ranged || r.Placement != nil {
		return bench.RangedPrefix
	}
	return fmt.Sprintf("bench/%016x", spec.RoundSeed())
}
