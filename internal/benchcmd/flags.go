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
)

// addSingle adds the flags of a single run.
func (f *benchFlags) addSingle(flags *pflag.FlagSet) {
	f.add(flags)
	flags.IntVar(&f.Callers, "callers", 64, "how many operations are under way at once")
	flags.Float64Var(&f.Theta, "theta", 0, "Zipf skew of the keys, from 0 (uniform)")
}

// valuesOf returns what a flag was set to: several values only for one that can be given several times.
func valuesOf(flag *pflag.Flag) []string {
	if several, ok := flag.Value.(pflag.SliceValue); ok {
		return several.GetSlice()
	}
	return []string{flag.Value.String()}
}

// benchFlags are the flags that do not belong to a single run.
type benchFlags struct {
	bench.Options
	kind      string
	ycsb      string
	faults    []string
	regions   string
	callers   []int
	thetas    []float64
	cluster   bench.OwnOptions
	placement string // hash or range
	temporary bool   // it is measured on a cluster that is started for it
	echo      bool
	// progress: write a line to standard error for each second of a run.
	progress bool
	format   string
	// ycsbFile is what --ycsb names.
	ycsbFile bench.YCSBFile
}

// add adds the flags that have one value for all runs.
func (f *benchFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.kind, "kind", string(bench.Transaction), "what an operation does: txn, put, get, counter, transfer, append, queue, retwis or ycsb")
	flags.StringVar(&f.ycsb, "ycsb", "", "workload of YCSB: a letter from a to f, or a property file")
	flags.IntVar(&f.Reads, "reads", 2, "how many objects a transaction reads")
	flags.IntVar(&f.Writes, "writes", 2, "how many objects it writes; they are the first of those that it reads")
	flags.IntVar(&f.Shards, "spread", 1, "how many shards a transaction touches: 1 or 2")
	flags.Float64Var(&f.OneShard, "one-shard", 0, "part of the transactions that touch one shard all the same, from 0 to 1; the others touch --spread")
	flags.IntVar(&f.Clerks, "clerks", 1, "how many clients (clerks) the callers share")
	flags.Float64Var(&f.Rate, "rate", 0, "operations that begin in a second, at even intervals; 0: each caller begins one when its last one has ended")
	flags.IntVar(&f.Keys, "keys", 100_000, "how many objects there are; counter has one by default")
	flags.IntVar(&f.ValueBytes, "value-bytes", 128, "size of each value")
	flags.DurationVar(&f.WarmUp, "warm-up", 0, "how long the load runs before it is measured")
	flags.DurationVar(&f.Duration, "duration", 5*time.Second, "how long each run is measured")
	flags.StringArrayVar(&f.faults, "fault", nil, "what happens during the run, such as 'kill primary at 5s'; or a file with such lines")
	flags.StringVar(&f.regions, "regions", "", "file that says where replicas and clients are, and how far apart")
	flags.Uint64Var(&f.Seed, "seed", 1, "seed of the random choice of keys")
	flags.IntVar(&f.cluster.Shards, "shards", 2, "how many shards the cluster that is started has")
	flags.StringVar(&f.cluster.Backend, "backend", cluster.BackendVR, "what replicates the groups of the cluster that is started: vr or raft (VIEWLINE_BACKEND)")
	flags.BoolVar(&f.cluster.Leases, "leases", true, "let the primaries of the cluster that is started read under leases")
	flags.BoolVar(&f.cluster.Together, "together", true, "three processes, each with a replica of every group, as on three machines; "+
		"false, and always with --fault or --regions: one process for each replica")
	flags.BoolVar(&f.cluster.TLS, "tls", false, "encrypt all connections of the cluster that is started")
	flags.StringVar(&f.placement, "placement", cluster.PlacementHash, "how the cluster that is started places the objects of a run on its shards: hash or range")
	flags.StringVar(&f.cluster.Log, "log", "", "how the replicas of the cluster that is started keep their logs: wal (the default) or bbolt; raft has only bbolt")
}

// applyWorkload sets the workload that the flags name, and refuses flags that have no meaning for it.
func (f *benchFlags) applyWorkload(given func(flag string) bool) error {
	f.Kind = bench.Kind(strings.ToLower(f.kind))
	if given("ycsb") {
		if given("kind") && f.Kind != bench.RunYCSB {
			return fmt.Errorf("--ycsb is for --kind %s, not for --kind %s", bench.RunYCSB, f.Kind)
		}
		f.Kind = bench.RunYCSB
		file, err := readYCSB(f.ycsb)
		if err != nil {
			return err
		}
		f.ycsbFile, f.YCSB = file, &file.Workload
	} else if f.Kind == bench.RunYCSB {
		return fmt.Errorf("--kind %s needs --ycsb: a letter from a to f, or a property file", bench.RunYCSB)
	}
	if (f.Kind == bench.Counter || f.Kind == bench.Queue) && !given("keys") {
		f.Keys = 0
	}
	if err := f.checkUnusedFlags(given); err != nil {
		return err
	}
	if f.Kind != bench.Transaction {
		f.Reads, f.Writes = 0, 0
	} else if f.Reads == 0 && f.Writes == 0 {
		return errors.New("--reads 0 and --writes 0: a transaction reads or writes something")
	}
	if f.cluster.Log == "" { // the results name it
		f.cluster.Log = "wal"
		if f.cluster.Backend == cluster.BackendRaft {
			f.cluster.Log = "bbolt"
		}
	}
	return nil
}

// checkUnusedFlags names a flag that was given although the workload does not use it.
func (f *benchFlags) checkUnusedFlags(given func(flag string) bool) error {
	for _, flag := range []string{"reads", "writes"} {
		if given(flag) && f.Kind != bench.Transaction {
			return fmt.Errorf("--%s is for --kind %s, not for --kind %s", flag, bench.Transaction, f.Kind)
		}
	}
	for _, flag := range []string{"keys", "value-bytes", "theta", "spread", "one-shard"} {
		if given(flag) && f.Kind == bench.RunYCSB {
			return fmt.Errorf("--%s has no meaning with --ycsb, whose workload says it", flag)
		}
	}
	for _, flag := range []string{"keys", "theta", "spread", "one-shard", "placement"} {
		if given(flag) && f.Kind == bench.Queue {
			return fmt.Errorf("--%s has no meaning with --kind %s", flag, bench.Queue)
		}
	}
	return nil
}

// rejectZeros names a flag that was set to 0 although a run cannot have that: in the options of a run, 0 stands for the default.
func rejectZeros(flags *pflag.FlagSet) (err error) {
	flags.Visit(func(flag *pflag.Flag) {
		if !slices.Contains([]string{"callers", "clerks", "keys", "value-bytes", "spread", "duration"}, flag.Name) {
			return
		}
		for _, value := range valuesOf(flag) {
			if value == "0" || value == "0s" {
				err = errors.Join(err, fmt.Errorf("--%s %s: it must be more", flag.Name, value))
			}
		}
	})
	return err
}

// checkCluster refuses a cluster that cannot be started, and leases that were asked for where there are none.
func (f *benchFlags) checkCluster(given func(flag string) bool, own bool) error {
	if f.cluster.Backend == cluster.BackendRaft && f.cluster.Leases && given("leases") {
		return errors.New("backend raft has no leases: leave --leases away")
	}
	if !own {
		return nil
	}
	if f.Shards > f.cluster.Shards && f.cluster.Shards > 0 {
		return fmt.Errorf("--spread %d needs --shards %d or more, not %d", f.Shards, f.Shards, f.cluster.Shards)
	}
	return f.cluster.Validate()
}

// applyPlacement sets how the cluster that is started places the objects of a run.
func (f *benchFlags) applyPlacement(own bool) error {
	switch {
	case f.placement != cluster.PlacementHash && f.placement != cluster.PlacementRange:
		return fmt.Errorf("--placement is %q, need %s or %s", f.placement, cluster.PlacementHash, cluster.PlacementRange)
	case f.placement == cluster.PlacementHash || !own:
		return nil
	case len(f.callers)*len(f.thetas) > 1:
		return errors.New("--placement range has a cluster for each run: for several, take viewline bench sweep")
	}
	f.Prefix, f.cluster.Ranged = bench.RangedPrefix, f.Names()
	return nil
}

// applyFaults sets the faults and the regions that the flags name.
func (f *benchFlags) applyFaults(ownCluster bool) error {
	if !ownCluster && (len(f.faults) > 0 || f.regions != "") {
		return errors.New("--fault and --regions need a cluster that bench starts: leave --coordinators away")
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
			return fmt.Errorf("--fault: %v: the cluster has %d shards", fault, f.cluster.Shards)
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

// readFaults returns the faults in a file, or those that the text itself names.
func readFaults(text string) ([]bench.Fault, error) {
	if _, err := os.Stat(text); err == nil {
		return parseFile(text, bench.ParseFaults)
	}
	words := strings.Fields(text)
	switch {
	case text == sweep.None:
		return nil, nil
	case len(words) == 1:
		return nil, fmt.Errorf("%s: there is no such file, and a fault is such as: kill primary at 5s", text)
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

// countedRunMax limits a run of a number of operations, unless its file has maxexecutiontime.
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

// applyYCSBFile takes the settings of the run from the property file, unless a flag says otherwise. If timed, the run lasts
// --duration in any case. It returns a note that names the properties without an effect, or "".
func (f *benchFlags) applyYCSBFile(given func(flag string) bool, timed bool) (note string) {
	file, ignored := f.ycsbFile, []string(nil)
	for _, name := range file.Ignored {
		ignored = append(ignored, strings.Trim(strconv.Quote(name), `"`)) // no control characters reach the terminal
	}
	timed = timed || given("duration")
	applies := func(property string, set, overridden bool, flag string) bool {
		if set && overridden {
			ignored = append(ignored, fmt.Sprintf("%s (--%s applies)", property, flag))
		}
		return set && !overridden
	}
	if applies("threadcount", file.Callers > 0, given("callers"), "callers") {
		f.Callers, f.callers = file.Callers, []int{file.Callers}
	}
	if applies("target", file.Rate > 0, given("rate"), "rate") {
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
