// Package sweep measures every combination of some benchmark settings in interleaved rounds, and stores the results in
// a directory so that it can resume. A knob is a flag of `viewline bench`, and an axis is a knob with the values to
// measure. Start reading at Measure.
//
// This is an implementation package. Use it through `viewline bench` or package cmd/viewline/benchmain.
//
// The directory has one file, sweep.jsonl: a Header on the first line, and a Run on each further line.
package sweep

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/runner"
)

// FileName is the file of a sweep in its directory.
const FileName = "sweep.jsonl"

// Format is the version of the file that this package writes.
const Format = 1

// ErrDirectory matches the errors for a directory that does not hold a sweep, or a damaged one.
var ErrDirectory = errors.New("sweep: not a sweep's directory")

// Header is the first line of a sweep's file. A sweep can resume only with the same plan on the same machine, because
// other results would not be comparable. Only Plan.Repeats may grow.
type Header struct {
	Format  int       `json:"format"`
	Began   time.Time `json:"began"`
	Machine Machine   `json:"machine"`
	Plan    Plan      `json:"plan"`
}

// Machine describes the hardware and software of a sweep.
type Machine struct {
	CPU         string `json:"cpu"`
	Cores       int    `json:"cores"`
	MemoryBytes uint64 `json:"memory_bytes"`
	System      string `json:"system"`
	Go          string `json:"go"`
	Viewline    string `json:"viewline"`
}

// Setting is what one run measures: a cluster and a load. For an existing cluster, Cluster is zero.
type Setting struct {
	Cluster bench.OwnOptions `json:"cluster"`
	Load    bench.Options    `json:"load"`
	// ExpectsWaits is set if the backoffs of the sweep were chosen for throughput. Starved callers and unfinished calls
	// are then among its results, and no reason for a Warning.
	ExpectsWaits bool `json:"expects_waits,omitempty"`
}

// Plan is every combination of the axes' values, each measured Repeats times.
type Plan struct {
	Base    Setting `json:"base"`
	Axes    []Axis  `json:"axes"`
	Repeats int     `json:"repeats"`
	// TargetName is that of Options.
	TargetName string `json:"target,omitempty"`
}

// Axis is a flag of `viewline bench` with its values, such as "theta" with "0" and "0.9".
type Axis struct {
	Knob   string   `json:"knob"`
	Values []string `json:"values"`
}

// Run is one measured run.
type Run struct {
	Setting
	// Knobs has the value of each axis.
	Knobs map[string]string `json:"knobs"`
	// Repeat is the round, from 1. Each round derives its own seed from the setting's, and Result.Options has it.
	Repeat int       `json:"repeat"`
	Began  time.Time `json:"began"`
	// LoadAverage is the machine's load before the run. A busy machine distorts the result.
	LoadAverage float64       `json:"load_average"`
	Result      *bench.Result `json:"result"`
	// BusyRetries counts the attempts before this one that were discarded; see Options.BusyRetries.
	BusyRetries int `json:"busy_retries,omitempty"`
	// NewCluster is set if the cluster was started for this run, so that its memory is due to this run alone.
	NewCluster bool `json:"new_cluster,omitempty"`
	// InTurns is set if the run took short turns with another; see Options.Alternate. Its throughput, latency and series
	// are then those of the turns' timed parts. RestCores is the number of cores that its nodes used between them.
	InTurns   bool    `json:"in_turns,omitempty"`
	RestCores float64 `json:"rest_cores,omitempty"`
	// Took is what the run used of Options.Budget. It includes the start of its cluster, and any discarded attempts since
	// the previous run. It is 0 in the files of release 1.3.0 and earlier.
	Took time.Duration `json:"took_ns,omitempty"`
}

// Read returns the header and the runs in a sweep's directory. It ignores a truncated last line.
func Read(directory string) (*Header, []Run, error) {
	file, err := os.Open(filepath.Join(directory, FileName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("%w: %s has no %s; `viewline bench sweep %s` creates one", ErrDirectory, directory, FileName, directory)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("sweep: %w", err)
	}
	defer func() { _ = file.Close() }()
	header, runs, err := read(file)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %s: %w", ErrDirectory, file.Name(), err)
	}
	return header, runs, nil
}

func read(r io.Reader) (*Header, []Run, error) {
	var c contents
	if _, err := runner.ReadLines(r, c.decode); err != nil {
		return nil, nil, withAdvice(err)
	}
	if c.header == nil {
		return nil, nil, errors.New("no line is complete; run the sweep's command again to start over")
	}
	return c.header, c.runs, nil
}

// storedHeader is a Header in the file.
type storedHeader struct {
	*Header
	// RaftLeases is absent in the files of releases that ran Raft on bbolt and without leases, whatever the flags said.
	RaftLeases bool `json:"raft_leases"`
}

// contents are the decoded lines of a sweep's file.
type contents struct {
	header     *Header
	raftLeases bool
	runs       []Run
}

func (c *contents) decode(line []byte) error {
	if c.header == nil {
		stored := storedHeader{Header: &Header{}}
		err := json.Unmarshal(line, &stored)
		c.header, c.raftLeases = stored.Header, stored.RaftLeases
		if err != nil || c.header.Format == Format {
			return err
		}
		return fmt.Errorf("format %d; this version reads %d", c.header.Format, Format)
	}
	var run Run
	if err := json.Unmarshal(line, &run); err != nil {
		return err
	}
	if run.Result == nil {
		return errors.New("a run without a result")
	}
	if run.Cluster.Backend == "raft" && !c.raftLeases {
		run.Cluster.Log, run.Cluster.Leases = "bbolt", false
	}
	if run.Cluster.Shards > 0 && (len(c.runs) == 0 || !couldShareCluster(c.runs[len(c.runs)-1], run)) {
		run.NewCluster = true // release 1.1.0 and earlier did not store this
	}
	c.header.Plan.Repeats = max(c.header.Plan.Repeats, run.Repeat) // rounds may have been added since the first line
	c.runs = append(c.runs, run)
	return nil
}

// couldShareCluster reports whether two consecutive runs may have used the same cluster.
func couldShareCluster(first, second Run) bool {
	return reflect.DeepEqual(first.Cluster, second.Cluster) && !first.spendsCluster()
}

// spendsCluster reports whether no run can follow on the same cluster. Faults move the primaries, and range splits suit
// only one run.
func (s Setting) spendsCluster() bool { return len(s.Load.Faults) > 0 || s.Cluster.Ranged > 0 }

// withAdvice tells the user how to repair a damaged run.
func withAdvice(err error) error {
	if damaged, ok := errors.AsType[*runner.LineError](err); ok && damaged.Line > 1 {
		return fmt.Errorf("%w; delete that line and run the sweep's command again to repeat the run", err)
	}
	return err
}
