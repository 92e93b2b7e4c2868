package backends

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// voidMax is the number of consecutive void runs that ends a comparison.
const voidMax = 5

// comparison is the state of one call of Compare.
type comparison struct {
	options  Options
	policies map[policyKey]Policy
	total    int // runs
	void     int // void attempts of the current run
}

// policyKey identifies a measured policy.
type policyKey struct {
	backend, durability string
	replicas            int
}

// Compare executes the runs that Options.Results lacks, and returns all requested records in order. Errors match
// ErrOptions, ErrResults, ErrPolicy, ErrVoid, ErrDiffers, ErrProcess or the context's error. With an error it returns
// the completed records, and leaves no process running.
func Compare(ctx context.Context, o Options) (records []Record, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o = o.WithDefaults()
	o.Directory = dirpin.Abs(o.Directory)
	o.Profiles = dirpin.Abs(o.Profiles)
	var stored results
	c := &comparison{options: o, policies: map[policyKey]Policy{}}
	job := runner.Job[candidate, Record]{
		Run: c.run, Void: ErrVoid, VoidMax: voidMax, RetryVoid: true,
		Stored: func(s step) (*Record, error) { return stored.find(c.newRecord(s)) },
	}
	if o.Results != "" {
		if job.File, err = runner.Open(o.Results, stored.decode); err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrResults, o.Results, err)
		}
		defer func() { err = errors.Join(err, job.File.Close()) }()
	}
	for _, cell := range o.cells() {
		var group []candidate
		for _, name := range o.backendsFor(cell) {
			group = append(group, candidate{cell, name})
		}
		job.Steps = append(job.Steps, runner.Schedule([][]candidate{group}, o.runs(cell), nil)...)
	}
	c.total = len(job.Steps)
	if records, err = runner.Run(ctx, job); errors.Is(err, runner.ErrNotStored) {
		err = fmt.Errorf("%w: %w", ErrResults, err)
	}
	return records, err
}

// candidate is a backend in one cell.
type candidate struct {
	cell    Cell
	backend string
}

// String identifies the candidate in progress messages and errors.
func (c candidate) String() string { return fmt.Sprintf("%v, %s", c.cell, c.backend) }

type step = runner.Step[candidate]

// newRecord returns a step's record without its measurements.
func (c *comparison) newRecord(s step) *Record {
	o := c.options
	record := &Record{Cell: s.Setting.cell, Backend: s.Setting.backend, Run: s.Round, Duration: o.Duration, Warmup: o.Warmup, Terms: o.Terms}
	if record.Scenario == Catchup {
		record.Behind = o.BehindBytes
	}
	if o.Regions != nil {
		record.Regions = o.Regions.String()
	}
	return record
}

// run makes one attempt at a step.
func (c *comparison) run(ctx context.Context, s step, number int) (Record, error) {
	record := c.newRecord(s)
	if err := c.checkPolicies(ctx, record.Cell); err != nil {
		return Record{}, err
	}
	c.options.Progress(fmt.Sprintf("run %d of %d: %v, run %d", number, c.total, s.Setting, s.Round))
	record.Policy, record.Place, record.Void = c.policies[policyKey{record.Backend, record.Durability, record.Replicas}], currentEnvironment(), c.void
	before := hostload.Read()
	err := c.measure(ctx, record)
	record.Place.Interference = hostload.Read().Since(before)
	c.void = 0
	if errors.Is(err, ErrVoid) {
		c.void = record.Void + 1
		c.options.Progress(fmt.Sprintf("run %d of %d: %v", number, c.total, err))
	}
	return *record, err
}

// checkPolicies probes the policy of every backend, once per durability mode and group size. It fails if a backend does
// not match its mode.
func (c *comparison) checkPolicies(ctx context.Context, cell Cell) error {
	for _, name := range c.options.backendsFor(cell) {
		at := policyKey{name, cell.Durability, cell.Replicas}
		if _, known := c.policies[at]; known {
			continue
		}
		c.options.Progress(fmt.Sprintf("checking when %s syncs: %s, %d replicas", name, cell.Durability, cell.Replicas))
		policy, err := probe(ctx, c.options, name, cell.Durability, cell.Replicas)
		if err != nil {
			return err
		}
		c.policies[at] = policy
		c.options.Progress(policy.String())
	}
	return nil
}

// measure runs a record's scenario on a new group, and stores the result in the record.
func (c *comparison) measure(ctx context.Context, record *Record) (err error) {
	g, err := startGroup(ctx, c.options, record.Backend, record.Durability, record.Replicas, false)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.abort())
		}
	}()
	if err := g.load(ctx, loadRequest{Proposers: record.Proposers, ValueBytes: record.ValueBytes}); err != nil {
		return err
	}
	switch record.Scenario {
	case Failover:
		record.Outage, err = g.measureFailover(ctx, c.options)
	case Catchup:
		record.Return, err = g.measureCatchup(ctx, c.options, record.Cell)
	default:
		profile := ""
		if c.options.Profiles != "" {
			profile = filepath.Join(c.options.Profiles, fmt.Sprintf("%s-%dr-%db-%dp-%s-run%d",
				record.Durability, record.Replicas, record.ValueBytes, record.Proposers, strings.ReplaceAll(record.Backend, "/", "-"), record.Run))
		}
		record.Speed, err = g.measureThroughput(ctx, c.options, profile)
	}
	return err
}
