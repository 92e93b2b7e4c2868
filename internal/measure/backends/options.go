package backends

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/viewline/viewline/bench"
)

// ErrOptions matches every error of Options.Validate.
var ErrOptions = errors.New("backends: bad options")

// The scenarios.
const (
	// Throughput measures a group with all replicas up.
	Throughput = "throughput"
	// Failover measures the time from killing the primary under load to the next commit.
	Failover = "failover"
	// Catchup measures how a replica catches up after it was down during writes.
	Catchup = "catchup"
)

// Bounds of Options.
const (
	ReplicasMax   = 7
	ProposersMax  = 4096
	ValueBytesMax = 1 << 20
	RunsMax       = 1000
)

// Options describe a comparison. Only Command is required.
type Options struct {
	// Command starts a replica's process: a program that calls Serve with its standard input and output.
	Command []string
	// Backends are the backends to measure. The first is compared with each other one that has the same kind of log.
	// Default: vr.
	Backends  []string
	Scenarios []string // default Throughput
	// All combinations of these are run. Replicas are odd numbers from 3 to 7. Defaults: 3; 16; 128; Sync.
	Replicas     []int
	Proposers    []int
	ValueBytes   []int
	Durabilities []string
	// Runs is the number of interleaved runs per combination and backend (default 6). Kills replaces it for Failover
	// (default 20).
	Runs, Kills int
	// Duration is the measured part of a run (default 5 s), which follows Warmup (default 1 s).
	Duration, Warmup time.Duration
	// BehindBytes is how much is written while a replica is down (default 256 MiB).
	BehindBytes int64
	// Results is a file to which every run is appended. Runs that it already has are skipped. Empty: none.
	Results string
	// Directory is the parent of the replicas' directories; empty: the temporary directory.
	Directory string
	// Profiles is a directory for CPU profiles of every process in Throughput runs; empty: none.
	Profiles string
	Terms    Terms
	// Regions delays the messages between replicas, and places the first primary; nil: no delay. The clients' region
	// has no effect, because the proposers run in the primary's process.
	Regions *bench.Regions
	// Progress is called with progress messages; nil: none.
	Progress func(what string)

	known        []backend // tests use other backends than those of the registry
	topology     topology
	pollInterval time.Duration
}

// WithDefaults fills in fields that are zero.
func (o Options) WithDefaults() Options {
	if o.known == nil {
		o.known = registry()
	}
	for _, field := range []struct {
		names    *[]string
		standard string
	}{{&o.Backends, "vr"}, {&o.Scenarios, Throughput}, {&o.Durabilities, Sync}} {
		if len(*field.names) == 0 {
			*field.names = []string{field.standard}
		}
	}
	for _, field := range []struct {
		numbers  *[]int
		standard int
	}{{&o.Replicas, 3}, {&o.Proposers, 16}, {&o.ValueBytes, 128}} {
		if len(*field.numbers) == 0 {
			*field.numbers = []int{field.standard}
		}
	}
	o.Runs = cmp.Or(o.Runs, 6)
	o.Kills = cmp.Or(o.Kills, 20)
	o.Duration = cmp.Or(o.Duration, 5*time.Second)
	o.Warmup = cmp.Or(o.Warmup, time.Second)
	o.BehindBytes = cmp.Or(o.BehindBytes, 256<<20)
	o.pollInterval = cmp.Or(o.pollInterval, pollInterval)
	if o.Regions != nil {
		o.topology = topologyOf(o.Regions)
	}
	o.Terms = o.Terms.WithDefaults()
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	return o
}

// Validate returns an ErrOptions for the first invalid field, or nil.
func (o Options) Validate() error {
	o = o.WithDefaults()
	if len(o.Command) == 0 {
		return fmt.Errorf("%w: no Command", ErrOptions)
	}
	if err := o.validateNames(); err != nil {
		return err
	}
	for _, field := range []struct {
		name        string
		values      []int
		least, most int
	}{
		{"replicas", o.Replicas, 3, ReplicasMax},
		{"proposers", o.Proposers, 1, ProposersMax},
		{"bytes per value", o.ValueBytes, 0, ValueBytesMax},
		{"runs", []int{o.Runs}, 1, RunsMax},
		{"kills", []int{o.Kills}, 1, RunsMax},
	} {
		for i, value := range field.values {
			if value < field.least || value > field.most {
				return fmt.Errorf("%w: %d %s, need %d to %d", ErrOptions, value, field.name, field.least, field.most)
			}
			if slices.Contains(field.values[:i], value) {
				return fmt.Errorf("%w: %d %s twice", ErrOptions, value, field.name)
			}
		}
	}
	for _, n := range o.Replicas {
		if n%2 == 0 {
			return fmt.Errorf("%w: %d replicas, need an odd number", ErrOptions, n)
		}
	}
	if o.Duration < 0 || o.Warmup < 0 || o.BehindBytes < 1<<20 {
		return fmt.Errorf("%w: duration %v and warm-up %v must not be negative, and the lag of %d bytes must be at least 1 MiB", ErrOptions, o.Duration, o.Warmup, o.BehindBytes)
	}
	if o.Terms.ViewChangeTimeout < 2*o.Terms.Heartbeat {
		return fmt.Errorf("%w: the view change timeout is %v, need at least twice the heartbeat interval, %v", ErrOptions, o.Terms.ViewChangeTimeout, 2*o.Terms.Heartbeat)
	}
	if err := o.validateRegions(); err != nil {
		return err
	}
	return o.validateDirectories()
}

func (o Options) validateNames() error {
	for i, name := range o.Backends {
		if _, known := find(o.known, name); !known {
			return fmt.Errorf("%w: unknown backend %q; the choices are %s", ErrOptions, name, namesOf(o.known))
		}
		if slices.Contains(o.Backends[:i], name) {
			return fmt.Errorf("%w: backend %s twice", ErrOptions, name)
		}
	}
	for _, field := range []struct {
		name         string
		given, known []string
	}{
		{"scenario", o.Scenarios, []string{Throughput, Failover, Catchup}},
		{"durability", o.Durabilities, []string{Sync, Memory}},
	} {
		for i, given := range field.given {
			if !slices.Contains(field.known, given) {
				return fmt.Errorf("%w: unknown %s %q; the choices are %v", ErrOptions, field.name, given, field.known)
			}
			if slices.Contains(field.given[:i], given) {
				return fmt.Errorf("%w: %s %s twice", ErrOptions, field.name, given)
			}
		}
	}
	for _, name := range o.Backends {
		chosen, _ := find(o.known, name)
		if !slices.ContainsFunc(o.Durabilities, func(d string) bool { return slices.Contains(chosen.durabilities, d) }) {
			return fmt.Errorf("%w: %s has durability %v, not %v", ErrOptions, name, chosen.durabilities, o.Durabilities)
		}
		if !slices.ContainsFunc(o.Scenarios, chosen.runs) {
			return fmt.Errorf("%w: %s has no scenario %s; use %s or %s", ErrOptions, name, Catchup, Throughput, Failover)
		}
	}
	return nil
}

func (o Options) validateDirectories() error {
	for _, directory := range []string{o.Directory, o.Profiles} {
		if directory == "" {
			continue
		}
		if info, err := os.Stat(directory); err != nil {
			return fmt.Errorf("%w: %w", ErrOptions, err)
		} else if !info.IsDir() {
			return fmt.Errorf("%w: %s is not a directory", ErrOptions, directory)
		}
	}
	return nil
}

// Cell is one combination of the parameters.
type Cell struct {
	Scenario   string `json:"scenario"`
	Durability string `json:"durability"`
	Replicas   int    `json:"replicas"`
	ValueBytes int    `json:"value_bytes"`
	Proposers  int    `json:"proposers"`
}

// String names the cell in progress and errors.
func (c Cell) String() string {
	text := fmt.Sprintf("%s, %s, %d replicas, %d bytes, %d proposer",
		c.Scenario, c.Durability, c.Replicas, c.ValueBytes, c.Proposers)
	if c.Proposers != 1 {
		text += "s"
	}
	return text
}

// cells returns all combinations, in the order in which they are run and shown.
func (o Options) cells() (cells []Cell) {
	for _, scenario := range o.Scenarios {
		for _, durability := range o.Durabilities {
			for _, replicas := range o.Replicas {
				for _, bytes := range o.ValueBytes {
					for _, proposers := range o.Proposers {
						cells = append(cells, Cell{scenario, durability, replicas, bytes, proposers})
					}
				}
			}
		}
	}
	return cells
}

// runs returns how often a cell is run with each backend.
func (o Options) runs(c Cell) int {
	if c.Scenario == Failover {
		return o.Kills
	}
	return o.Runs
}

// backendsFor returns the backends that support a cell's durability mode and scenario.
func (o Options) backendsFor(c Cell) (names []string) {
	for _, name := range o.Backends {
		if chosen, _ := find(o.known, name); slices.Contains(chosen.durabilities, c.Durability) && chosen.runs(c.Scenario) {
			names = append(names, name)
		}
	}
	return names
}
