package backends

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// ErrPolicy matches every PolicyError.
var ErrPolicy = errors.New("backends: a backend does not sync as required")

// Policy is a backend's measured fsync behaviour before it acknowledges an operation.
type Policy struct {
	Backend  string
	Replicas int
	// Operations is the number of measured operations.
	Operations int
	// SyncedCopies is the number of replicas on which an fsync began between the proposal and the acknowledgement of
	// an operation: the minimum over all operations.
	SyncedCopies int
	// Fsyncs is the number of fsyncs per operation on all replicas, with a single proposer. Counted is the same by the
	// backend's own counter.
	Fsyncs  float64
	Counted float64
	// Audited is set if the kernel traced the fsyncs. Otherwise SyncedCopies is the number of replicas that counted an
	// fsync for each operation.
	Audited bool
}

// String describes the policy in a sentence, for reports.
func (p Policy) String() string {
	by := "as reported by the kernel"
	if !p.Audited {
		by = "by the backend's own count"
	}
	return fmt.Sprintf("%s, %d replicas: %d operations, each with an fsync on %d replicas or more before it was "+
		"acknowledged, %.2f fsyncs for an unbatched operation, %s (%.2f counted)",
		p.Backend, p.Replicas, p.Operations, p.SyncedCopies, p.Fsyncs, by, p.Counted)
}

// PolicyError says why a backend is not compared with others.
type PolicyError struct {
	Policy Policy
	Reason string
}

// Error gives the reason and the measured policy.
func (e *PolicyError) Error() string {
	return fmt.Sprintf("%v: %s (%v)", ErrPolicy, e.Reason, e.Policy)
}

// Is makes every PolicyError match ErrPolicy.
func (e *PolicyError) Is(target error) bool { return target == ErrPolicy }

const (
	// fsyncTolerance is the tolerated difference between the backend's count of fsyncs per operation and the kernel's.
	// Growing files and view changes cause a few extra fsyncs.
	fsyncTolerance = 0.1
	// A probe makes this many operations with one proposer, and the same number with several.
	probeOperations = 100
	probeProposers  = 10
)

// check returns a PolicyError if the backend acknowledges before a majority has synced, or miscounts its fsyncs.
func (p Policy) check() error {
	majority := p.Replicas/2 + 1
	switch {
	case p.SyncedCopies < majority:
		return &PolicyError{p, fmt.Sprintf("%s acknowledges with fewer than %d synced copies", p.Backend, majority)}
	case p.Audited && (p.Counted > p.Fsyncs*(1+fsyncTolerance)+fsyncTolerance || p.Counted < p.Fsyncs*(1-fsyncTolerance)-fsyncTolerance):
		return &PolicyError{p, fmt.Sprintf("%s miscounts its fsyncs", p.Backend)}
	}
	return nil
}

// probe measures and checks a backend's policy.
func probe(ctx context.Context, o groupOptions) (Policy, error) {
	p := Policy{Backend: o.backend, Replicas: o.replicas, SyncedCopies: o.replicas}
	o.audit = true
	if err := p.measure(ctx, o); err != nil {
		return Policy{}, fmt.Errorf("checking when %s syncs: %w", o.backend, err)
	}
	return p, p.check()
}

// measure runs one proposer and then several on a new group.
func (p *Policy) measure(ctx context.Context, o groupOptions) (err error) {
	g, err := startGroup(ctx, o)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.abort())
		}
	}()
	for i, proposers := range []int{1, probeProposers} {
		before, tracesBefore, err := g.traces(ctx)
		if err != nil {
			return err
		}
		l := loadRequest{Proposers: proposers, ValueBytes: 128, Operations: probeOperations / proposers, Spans: true}
		if err := g.load(ctx, l); err != nil {
			return err
		}
		_, err = g.poll(ctx, "the operations of a probe", func(meters []Meter) bool {
			sum := outcomesOf(meters)
			return sum.Acknowledged+sum.Unknown+sum.Refused >= uint64(i+1)*probeOperations
		})
		if err != nil {
			return err
		}
		after, tracesAfter, err := g.traces(ctx)
		if err != nil {
			return err
		}
		p.add(before, after, tracesBefore, tracesAfter, proposers == 1)
	}
	return g.finish(ctx)
}

func (g *group) traces(ctx context.Context) ([]Meter, []trace, error) {
	meters, err := broadcast[Meter](ctx, g, verbMeter, nil)
	if err != nil {
		return nil, nil, err
	}
	traces, err := broadcast[trace](ctx, g, verbTrace, nil)
	return meters, traces, err
}

// add adds the data of one load. With a single proposer (alone), each operation is its own batch.
func (p *Policy) add(before, after []Meter, tracesBefore, tracesAfter []trace, alone bool) {
	var spans []span
	for _, t := range tracesAfter {
		spans = append(spans, t.Spans...)
	}
	p.Operations += len(spans)
	p.Audited = !slices.ContainsFunc(tracesAfter, func(t trace) bool { return !t.Audited })
	counted, audited, copies := 0.0, 0.0, 0
	for i := range after {
		fsyncs := float64(after[i].Fsyncs - before[i].Fsyncs)
		counted += fsyncs / float64(len(spans))
		audited += float64(len(tracesAfter[i].Fsyncs)-len(tracesBefore[i].Fsyncs)) / float64(len(spans))
		if fsyncs >= float64(len(spans)) {
			copies++
		}
	}
	switch {
	case p.Audited:
		copies = syncedCopies(spans, tracesAfter)
	case !alone:
		copies = p.SyncedCopies // shared fsyncs cannot be assigned to operations
	}
	p.SyncedCopies = min(p.SyncedCopies, copies)
	if !alone {
		return
	}
	p.Counted, p.Fsyncs = counted, audited
	if !p.Audited {
		p.Fsyncs = counted
	}
}

// syncedCopies returns on how many replicas an fsync began within the span of an operation: the minimum over all
// operations.
func syncedCopies(spans []span, traces []trace) int {
	least := len(traces)
	for _, s := range spans {
		copies := 0
		for _, t := range traces {
			// Find the first fsync that did not begin before the span.
			at, _ := slices.BinarySearch(t.Fsyncs, s.Began)
			if at < len(t.Fsyncs) && t.Fsyncs[at] <= s.Ended {
				copies++
			}
		}
		least = min(least, copies)
	}
	return least
}
