package benchcmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/measure/benchmode"
)

// addSingle registers the flags of a single run: those of add, and one value each for --callers and --theta.
func (f *benchFlags) addSingle(flags *pflag.FlagSet) {
	f.add(flags)
	flags.IntVar(&f.Callers, "callers", 64, "number of concurrent operations")
	flags.Float64Var(&f.Theta, "theta", 0, "Zipf skew of the key distribution (0: uniform)")
}

// valuesOf returns the values of a flag: several for a slice flag, otherwise one.
func valuesOf(flag *pflag.Flag) []string {
	if several, ok := flag.Value.(pflag.SliceValue); ok {
		return several.GetSlice()
	}
	return []string{flag.Value.String()}
}

// benchFlags holds the flags of `viewline bench`, and the options of a run that they produce.
type benchFlags struct {
	bench.Options
	kind      string
	ycsb      string
	faults    []string
	regions   string
	callers   []int
	thetas    []float64
	cluster   bench.OwnOptions
	placement string // hash, hashtag or range
	temporary bool   // the command started the cluster
	echo      bool
	wide      bool
	// progress prints a line to standard error for each second of a run.
	progress bool
	format   string
	// staleness and readDeadline enter the options only if their flags are given.
	staleness, readDeadline time.Duration
	// ycsbFile is the parsed workload of --ycsb.
	ycsbFile bench.YCSBFile
	// skewsYCSB means that --theta replaces the constant of its Zipfian distribution.
	skewsYCSB bool
}

// withTheta returns the options with another value of --theta.
func (f *benchFlags) withTheta(theta float64) bench.Options {
	options := f.Options
	options.Theta = theta
	if f.skewsYCSB {
		options.YCSB = new(*f.YCSB)
		options.YCSB.Skew = &theta
	}
	return options
}

// add registers the flags that have the same value for all runs.
func (f *benchFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.kind, "kind", string(bench.Transaction),
		"workload: txn, put, get, counter, add, transfer, append, queue, retwis, ycsb, smallbank, "+
			"tpcc (derived from TPC-C), or metadata (of a file system)")
	flags.StringVar(&f.Mix, "mix", "",
		"operations of --kind metadata: all (the default), list (only listings, in Update) or list-view (in View)")
	flags.IntVar(&f.Warehouses, "warehouses", 1, "number of warehouses of --kind tpcc")
	flags.StringVar(&f.ycsb, "ycsb", "", "YCSB workload: a letter from a to f, or a property file")
	flags.IntVar(&f.Reads, "reads", 2, "number of keys that a transaction reads")
	flags.IntVar(&f.Writes, "writes", 2, "number of keys that a transaction writes, starting with those that it reads")
	flags.Float64Var(&f.WriteFraction, "write-fraction", 0,
		"instead of --writes, write each key that was read with this probability")
	flags.Float64Var(&f.ReadOnlyFraction, "read-only-fraction", 0,
		"fraction of the transactions (0 to 1) of --kind txn that only read")
	flags.BoolVar(&f.Sequential, "sequential", false, "read the keys of a transaction one after another, not in one round")
	flags.BoolVar(&f.Bounded, "bounded", false,
		"with --kind transfer, check the balance with AddBounded instead of a read")
	flags.DurationVar(&f.Think, "think", 0, "time that each run of an Update pauses before it commits")
	flags.DurationVar(&f.Stall, "stall", 0, "additional pause in --stall-fraction of the runs")
	flags.Float64Var(&f.StallFraction, "stall-fraction", 0, "fraction of the runs (0 to 1) that pause for --stall")
	flags.BoolVar(&f.AnyShards, "any-shards", false, "instead of --spread, draw the keys regardless of their shards")
	flags.IntVar(&f.Shards, "spread", 1, "number of shards that a transaction touches; at most its number of keys")
	flags.Float64Var(&f.OneShard, "one-shard", 0, "fraction of transactions (0 to 1) that touch one shard regardless of --spread")
	flags.StringVar((*string)(&f.Concurrency), "concurrency", string(bench.Default),
		"handling of hot keys: "+benchmode.Help())
	flags.BoolVar(&f.ConsistentReads, "consistent-reads", false,
		"let every run of a read-write transaction see one consistent state (clerk.Options.ConsistentReads)")
	flags.DurationVar(&f.Backoff, "backoff", 0, "limit of the random pause before the first retry that does not wait "+
		"in a queue; it doubles with each retry, up to --backoff-limit (0: the default of --concurrency)")
	flags.DurationVar(&f.BackoffLimit, "backoff-limit", 0,
		"where the doubling of --backoff ends, at most 10s (0: at 100 times it)")
	flags.IntVar(&f.Clerks, "clerks", 1, "number of clients (clerks) that the callers share")
	flags.Float64Var(&f.Rate, "rate", 0, "start this many operations per second, evenly spaced (0: closed loop)")
	cli.CommandLineOnly(flags, "rate")
	flags.Float64Var(&f.Offered, "offered", 0,
		"instead of --callers, start this many operations per second at random times, "+
			"without waiting for earlier ones (open loop)")
	flags.DurationVar(&f.Deadline, "deadline", 0,
		"cancel an operation this long after it was due, and count only the commits "+
			"that are in time (default: 1s with --offered, otherwise none)")
	flags.DurationVar(&f.staleness, "staleness", 0, "serve read-only operations from the nearest replicas, at most this stale, and report them separately (0: current reads)")
	flags.DurationVar(&f.readDeadline, "read-deadline", bench.DefaultReadDeadline, "with --staleness, count a slower read as failed")
	flags.IntVar(&f.Keys, "keys", 100_000,
		"number of keys, smallbank customers, tpcc items or metadata directories; "+
			"by default, --kind counter and add use one, and metadata 1000")
	cli.Overridable(flags, "keys") // the size of a synthetic load
	flags.IntVar(&f.ValueBytes, "value-bytes", 128, "value size in bytes")
	flags.DurationVar(&f.WarmUp, "warm-up", 0, "time to run the load before measuring")
	flags.DurationVar(&f.Duration, "duration", 5*time.Second, "measured time of each run")
	flags.StringArrayVar(&f.faults, "fault", nil, "fault to inject, such as 'kill primary at 5s', or a file with one fault per line")
	flags.StringVar(&f.regions, "regions", "", "file with the regions of replicas and clients, and their round-trip times")
	flags.Uint64Var(&f.Seed, "seed", 1,
		"random seed of the choice of keys and, in a temporary cluster, of their placement")
	flags.IntVar(&f.cluster.Shards, "shards", 2, "number of shards of the temporary cluster")
	flags.IntVar(&f.cluster.Replicas, "replicas", 3, "number of replicas in each group of the temporary cluster")
	flags.StringVar(&f.cluster.Backend, "backend", cluster.BackendVR, "replication backend of the temporary cluster: vr or raft (VIEWLINE_BACKEND)")
	flags.BoolVar(&f.cluster.Leases, "leases", false, "enable lease-based reads in the temporary cluster")
	flags.BoolVar(&f.cluster.Together, "together", true, "run --replicas processes with one replica of every group each; "+
		"if false, or with --fault or --regions, run one process per replica")
	flags.StringVar(&f.cluster.Memory, "memory", "", "memory of each shard of the temporary cluster, such as 256MiB")
	flags.BoolVar(&f.cluster.TLS, "tls", false, "use TLS in the temporary cluster")
	flags.StringVar(&f.placement, "placement", cluster.PlacementHash, "key placement in the temporary cluster: hash, range, "+
		"or hashtag, with which the keys of a transaction share a tag")
	flags.StringVar(&f.cluster.Log, "log", "", "log store of the temporary cluster: wal or bbolt (default: wal)")
}

// applyWorkload selects the workload, and rejects flags that do not apply to it.
func (f *benchFlags) applyWorkload(changed func(flag string) bool) error {
	f.Kind = bench.Kind(strings.ToLower(f.kind))
	if changed("ycsb") {
		if changed("kind") && f.Kind != bench.RunYCSB {
			return fmt.Errorf("--ycsb requires --kind %s, not --kind %s", bench.RunYCSB, f.Kind)
		}
		f.Kind = bench.RunYCSB
		file, err := readYCSB(f.ycsb)
		if err != nil {
			return err
		}
		f.ycsbFile, f.YCSB, f.skewsYCSB = file, &file.Workload, changed("theta")
		f.Options = f.withTheta(f.Theta)
	} else if f.Kind == bench.RunYCSB {
		return fmt.Errorf("--kind %s requires --ycsb: a letter from a to f, or a property file", bench.RunYCSB)
	}
	if (f.Kind == bench.Counter || f.Kind == bench.Add || f.Kind == bench.Queue) && !changed("keys") {
		f.Keys = 0
	}
	if changed("staleness") {
		f.Staleness = new(f.staleness)
	}
	if changed("read-deadline") {
		f.ReadDeadline = f.readDeadline
	}
	if err := errors.Join(f.applyStandardWorkload(changed), f.checkUnusedFlags(changed)); err != nil {
		return err
	}
	if changed("write-fraction") {
		f.Writes = 0
	}
	if f.Kind != bench.Transaction {
		f.Reads, f.Writes = 0, 0
	} else if f.Reads == 0 && changed("write-fraction") {
		return errors.New("--write-fraction requires --reads 1 or more")
	} else if f.Reads == 0 && f.Writes == 0 {
		return errors.New("--reads and --writes cannot both be 0")
	}
	if f.cluster.Log == "" { // resolve the default, because the results record it
		f.cluster.Log = "wal"
	}
	return nil
}

// checkUnusedFlags rejects flags that the selected workload would ignore.
func (f *benchFlags) checkUnusedFlags(changed func(flag string) bool) error {
	for _, replaced := range []struct {
		flag, by string
		active   bool
	}{
		{"writes", "write-fraction", changed("write-fraction")},
		{"spread", "any-shards", f.AnyShards},
		{"callers", "offered", f.Offered != 0},
		{"value-bytes", "bounded", f.Bounded},
		{"sequential", "bounded", f.Bounded && f.Sequential},
	} {
		if replaced.active && changed(replaced.flag) {
			return fmt.Errorf("--%s cannot be used with --%s", replaced.flag, replaced.by)
		}
	}
	for _, flag := range []string{"reads", "writes", "write-fraction", "read-only-fraction"} {
		if changed(flag) && f.Kind != bench.Transaction {
			return fmt.Errorf("--%s requires --kind %s, not --kind %s", flag, bench.Transaction, f.Kind)
		}
	}
	if f.Bounded && f.Kind != bench.Transfer {
		return fmt.Errorf("--bounded requires --kind %s, not --kind %s", bench.Transfer, f.Kind)
	}
	if changed("value-bytes") && f.Kind == bench.Add {
		return fmt.Errorf("--value-bytes cannot be used with --kind %s, whose values are numbers", bench.Add)
	}
	for _, flag := range []string{"keys", "value-bytes", "spread", "one-shard"} {
		if changed(flag) && f.Kind == bench.RunYCSB {
			return fmt.Errorf("--%s cannot be used with --ycsb, whose workload defines it", flag)
		}
	}
	for _, flag := range []string{"keys", "theta", "spread", "one-shard", "placement"} {
		if changed(flag) && f.Kind == bench.Queue {
			return fmt.Errorf("--%s cannot be used with --kind %s", flag, bench.Queue)
		}
	}
	return nil
}

// rejectZeros rejects an explicit 0 for flags where bench.Options would silently take 0 as the default.
func rejectZeros(flags *pflag.FlagSet) (err error) {
	positive := []string{
		"callers", "clerks", "keys", "value-bytes", "spread", "duration", "read-deadline", "replicas",
	}
	flags.Visit(func(flag *pflag.Flag) {
		if !slices.Contains(positive, flag.Name) {
			return
		}
		for _, value := range valuesOf(flag) {
			if value == "0" || value == "0s" {
				err = errors.Join(err, fmt.Errorf("invalid --%s %s: must be greater than 0", flag.Name, value))
			}
		}
	})
	return err
}

// checkCluster validates the options of the temporary cluster.
func (f *benchFlags) checkCluster(temporary bool) error {
	if !temporary {
		return nil
	}
	if f.Shards > f.cluster.Shards && f.cluster.Shards > 0 {
		return fmt.Errorf("--spread %d requires --shards %d or more, not %d", f.Shards, f.Shards, f.cluster.Shards)
	}
	return f.cluster.Validate()
}

// applyPlacement configures the key placement of the temporary cluster, and the hash tags of the keys.
func (f *benchFlags) applyPlacement(temporary bool) error {
	switch {
	case f.placement == cluster.PlacementHashTag:
		f.HashTags, f.cluster.HashTags = true, true
		return nil
	case f.placement != cluster.PlacementHash && f.placement != cluster.PlacementRange:
		return fmt.Errorf("invalid --placement %q: must be %s, %s or %s", f.placement, cluster.PlacementHash, cluster.PlacementHashTag, cluster.PlacementRange)
	case f.placement == cluster.PlacementHash || !temporary:
		return nil
	case len(f.callers)*len(f.thetas) > 1:
		return errors.New("--placement range needs a new cluster for each run: for several runs, use viewline bench sweep")
	}
	f.Prefix, f.cluster.Ranged = bench.RangedPrefix, f.Names()
	if f.Warehouses > 0 { // a key starts with its warehouse
		f.cluster.Ranged = max(f.Warehouses, f.cluster.Shards)
	}
	return nil
}

// applyFaults parses --fault and --regions into the options.
func (f *benchFlags) applyFaults(temporary bool) error {
	if !temporary && (len(f.faults) > 0 || f.regions != "") {
		return errors.New("--fault and --regions require a temporary cluster: omit --coordinators")
	}
	for _, text := range f.faults {
		faults, err := readFaults(text)
		if err != nil {
			return fmt.Errorf("--fault: %w", err)
		}
		f.Faults = append(f.Faults, faults...)
	}
	slices.SortStableFunc(f.Faults, func(a, b bench.Fault) int { return int(a.At - b.At) })
	if len(f.Faults) > 0 || f.regions != "" && f.regions != sweep.None {
		f.cluster.Together = false
	}
	f.cluster.Cuttable = slices.ContainsFunc(f.Faults, bench.Fault.CutsLinks)
	for _, fault := range f.Faults {
		if int(fault.Group) > f.cluster.Shards {
			return fmt.Errorf("--fault: %v: the cluster has only %d shards", fault, f.cluster.Shards)
		}
		if int(fault.Replica) > f.cluster.Replicas && f.cluster.Replicas > 0 {
			return fmt.Errorf("--fault: there is no replica %d: they are 1 to %d", fault.Replica, f.cluster.Replicas)
		}
	}
	if f.regions == "" || f.regions == sweep.None {
		return nil
	}
	regions, err := parseFile(f.regions, bench.ParseRegions)
	if err != nil {
		return fmt.Errorf("--regions: %w", err)
	}
	f.cluster.Regions = regions
	return nil
}

// majorityWarning returns a line if the faults leave a group without a majority until the end. That is not an error,
// because stale reads and operations on other groups still succeed.
func majorityWarning(faults []bench.Fault, replicas int) string {
	undoes := map[string]string{"restart": "kill", "heal": "cut"}
	var lasting []bench.Fault
	for _, fault := range faults {
		lasting = slices.DeleteFunc(lasting, func(earlier bench.Fault) bool {
			return earlier.Group == fault.Group && earlier.Action == undoes[fault.Action]
		})
		if fault.Action == "kill" || fault.CutsLinks() && replicas > 1 {
			lasting = append(lasting, fault)
		}
	}
	down, named := map[uint32]int{}, map[uint32][]uint32{} // by group
	for _, fault := range lasting {
		group := fault.Group
		if fault.Replica == 0 {
			down[group]++
		} else if !slices.Contains(named[group], fault.Replica) {
			named[group] = append(named[group], fault.Replica)
			down[group] = max(down[group], len(named[group])) // it may be a primary that is already down
		}
		if replicas > 0 && 2*down[group] >= replicas {
			return fmt.Sprintf("warning: %q leaves no majority; the run may stall without a restart or heal\n", fault)
		}
	}
	return ""
}

// readFaults parses text as the path of a fault file or, if there is no such file, as a fault.
func readFaults(text string) ([]bench.Fault, error) {
	if _, err := os.Stat(text); err == nil {
		return parseFile(text, bench.ParseFaults)
	}
	words := strings.Fields(text)
	switch {
	case text == sweep.None:
		return nil, nil
	case len(words) == 1:
		return nil, fmt.Errorf("%s: no such file, and not a fault such as 'kill primary at 5s'", text)
	}
	return bench.ParseFaults(strings.NewReader(text))
}

// parseFile reads a file with a parser of package bench.
func parseFile[T any](path string, parse func(io.Reader) (T, error)) (parsed T, err error) {
	file, err := os.Open(path)
	if err != nil {
		return parsed, err
	}
	defer func() { _ = file.Close() }()
	if parsed, err = parse(file); err != nil {
		return parsed, fmt.Errorf("%s: %w", path, err)
	}
	return parsed, nil
}

// countedRunMax bounds a run with an operationcount, unless its YCSB file sets maxexecutiontime.
const countedRunMax = time.Hour

// readYCSB returns a standard workload by its letter, or the one in a property file.
func readYCSB(name string) (bench.YCSBFile, error) {
	if len(name) == 1 {
		workload, err := bench.YCSBOf(name)
		return bench.YCSBFile{Workload: workload}, err
	}
	file, err := parseFile(name, bench.ParseYCSBFile)
	if errors.Is(err, fs.ErrNotExist) {
		return file, fmt.Errorf("--ycsb %s: no such file; the standard workloads are a to f", name)
	}
	return file, err
}

// applyYCSBFile applies the run settings of the YCSB property file, except those that a flag overrides. If timed is
// set, the run always lasts --duration. It returns a note that lists the ignored properties, or "".
func (f *benchFlags) applyYCSBFile(changed func(flag string) bool, timed bool) (note string) {
	file, ignored := f.ycsbFile, []string(nil)
	for _, name := range file.Ignored {
		ignored = append(ignored, strings.Trim(strconv.Quote(name), `"`)) // no control characters reach the terminal
	}
	timed = timed || changed("duration") || f.Offered > 0
	applies := func(property string, set, overridden bool, flag string) bool {
		if set && overridden {
			ignored = append(ignored, fmt.Sprintf("%s (--%s applies)", property, flag))
		}
		return set && !overridden
	}
	callers, rate := "callers", "rate"
	if f.Offered > 0 {
		callers, rate = "offered", "offered"
	}
	if applies("threadcount", file.Callers > 0, changed(callers), callers) {
		f.Callers, f.callers = file.Callers, []int{file.Callers}
	}
	if applies("target", file.Rate > 0, changed(rate), rate) {
		f.Rate = file.Rate
	}
	if applies("operationcount", file.Operations > 0, timed, "duration") {
		f.Operations, f.Duration = file.Operations, countedRunMax
	}
	if applies("maxexecutiontime", file.Duration > 0, timed, "duration") {
		f.Duration = file.Duration
	}
	if len(ignored) == 0 {
		return ""
	}
	return fmt.Sprintf("note: %s: ignored properties: %s\n", f.ycsb, strings.Join(ignored, ", "))
}
