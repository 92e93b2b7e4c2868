package backends

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// ErrPolicy matches every PolicyError.
var ErrPolicy = errors.New("backends: durability on different terms")

// Policy is what a backend was measured to do before it acknowledges an operation.
type Policy struct {
	Backend    string `json:"backend"`
	Durability string `json:"durability"`
	Replicas   int    `json:"replicas"`
	// Operations is the number of measured operations.
	Operations int `json:"operations"`
	// SyncedCopies is the number of replicas on which an fsync began between the proposal and the acknowledgement of
	// an operation: the minimum over all operations.
	SyncedCopies int `json:"synced_copies"`
	// Fsyncs is the number on all replicas together for one operation, with a single proposer; Counted is the same
	// according to the backend.
	Fsyncs  float64 `json:"fsyncs"`
	Counted float64 `json:"counted"`
	// Audited: the kernel reported the fsyncs. Otherwise SyncedCopies counts the replicas whose backend counted an
	// fsync for each operation.
	Audited bool `json:"audited"`
}

// String describes the policy in a sentence, for reports.
func (p Policy) String() string {
	by := "by the kernel's word"
	if !p.Audited {
		by = "by its own count"
	}
	return fmt.Sprintf("%s, %s, %d replicas: %d operations, each with an fsync on %d replicas or more before it was acknowledged, %.2f fsyncs for an "+
		"operation alone, %s (%.2f counted)", p.Backend, p.Durability, p.Replicas, p.Operations, p.SyncedCopies, p.Fsyncs, by, p.Counted)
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
	// strayFsyncs is the number of fsyncs per operation that is accepted with Memory, and also the accepted
	// difference between the backend's count and the kernel's: files grow, and views begin.
	strayFsyncs = 0.1
	// A probe makes this many operations with one proposer, and the same number with several.
	probeOperations = 100
	probeProposers  = 10
)

// check returns a PolicyError if the backend does not do exactly what its durability promises, or miscounts its
// fsyncs.
func (p Policy) check() error {
	majority := p.Replicas/2 + 1
	switch {
	case p.Durability == Sync && p.SyncedCopies < majority:
		return &PolicyError{p, fmt.Sprintf("%s acknowledges with less than %d synced copies", p.Backend, majority)}
	case p.Durability == Memory && p.Fsyncs > strayFsyncs:
		return &PolicyError{p, fmt.Sprintf("%s syncs in memory", p.Backend)}
	case p.Audited && (p.Counted > p.Fsyncs*(1+strayFsyncs)+strayFsyncs || p.Counted < p.Fsyncs*(1-strayFsyncs)-strayFsyncs):
		return &PolicyError{p, fmt.Sprintf("%s does not count its fsyncs right", p.Backend)}
	}
	return nil
}

// probe measures what a backend does.
func probe(ctx context.Context, o Options, name, durability string, replicas int) (Policy, error) {
	p := Policy{Backend: name, Durability: durability, Replicas: replicas, SyncedCopies: replicas}
	if err := p.look(ctx, o); err != nil {
		return Policy{}, fmt.Errorf("checking when %s syncs: %w", name, err)
	}
	return p, p.check()
}

// look runs one proposer and then several on a separate group.
func (p *Policy) look(ctx context.Context, o Options) (err error) {
	g, err := startGroup(ctx, o, p.Backend, p.Durability, p.Replicas, true)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.abandon())
		}
	}()
	for i, proposers := range []int{1, probeProposers} {
		before, trailsBefore, err := g.trails(ctx)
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
		after, trailsAfter, err := g.trails(ctx)
		if err != nil {
			return err
		}
		p.see(before, after, trailsBefore, trailsAfter, proposers == 1)
	}
	return g.finish(ctx)
}

func (g *group) trails(ctx context.Context) ([]Meter, []trail, error) {
	meters, err := ask[Meter](ctx, g, verbMeter, nil)
	if err != nil {
		return nil, nil, err
	}
	trails, err := ask[trail](ctx, g, verbTrail, nil)
	return meters, trails, err
}

// see adds the data from the processes. If there is only one proposer, each operation is its own batch.
func (p *Policy) see(before, after []Meter, trailsBefore, trailsAfter []trail, alone bool) {
	var spans []span
	for _, t := range trailsAfter {
		spans = append(spans, t.Spans...)
	}
	p.Operations += len(spans)
	p.Audited = !slices.ContainsFunc(trailsAfter, func(t trail) bool { return !t.Audited })
	counted, audited, copies := 0.0, 0.0, 0
	for i := range after {
		fsyncs := float64(after[i].Fsyncs - before[i].Fsyncs)
		counted += fsyncs / float64(len(spans))
		audited += float64(len(trailsAfter[i].Fsyncs)-len(trailsBefore[i].Fsyncs)) / float64(len(spans))
		if fsyncs >= float64(len(spans)) {
			copies++
		}
	}
	switch {
	case p.Audited:
		copies = syncedCopies(spans, trailsAfter)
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
func syncedCopies(spans []span, trails []trail) int {
	least := len(trails)
	for _, s := range spans {
		copies := 0
		for _, t := range trails {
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
