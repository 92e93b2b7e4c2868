package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
)

// The clients of a run wait for each other through the manifest, so they need no common clock and no connections among
// them. Each renews a presence key. A new run can start only when all presence keys are gone, which keeps the writes of
// an earlier run out of its history.
const (
	presenceTTL    = time.Minute
	presencePeriod = 5 * time.Second
	pollPeriod     = 20 * time.Millisecond
)

// phase is how far a client has come.
type phase int

const (
	joined   phase = iota
	ready          // to start its callers; client 1 has read the initial data
	finished       // its callers have stopped
)

// errWait means that the manifest is not yet in the state that a client needs.
var errWait = errors.New("bench: waiting for other clients")

// admit adds a client to the run that is forming, or starts a run with the new id.
func (m *manifest) admit(options Options, newID string) error {
	if !m.Loaded {
		return fmt.Errorf("%w: %s is not loaded, or not completely", ErrOptions, options.Prefix)
	}
	if different := m.Data.difference(options.ofData()); different != "" {
		return fmt.Errorf("%w: %s was loaded with %s", ErrOptions, options.Prefix, different)
	}
	switch different := m.Options.difference(options); {
	case !m.isInUse():
		m.Run, m.Options, m.Phases = newID, options, nil
	case len(m.Phases) >= m.Options.Clients || slices.Contains(m.present, false):
		return errWait
	case different != "":
		return fmt.Errorf("%w: the waiting clients have %s", ErrOptions, different)
	}
	m.Phases = append(m.Phases, joined)
	return nil
}

// checkPhase returns nil if all clients of a run have reached a phase, and errWait if they still can.
func (m *manifest) checkPhase(run string, wanted phase) error {
	if m.Run != run {
		return fmt.Errorf("%w: another run has taken over the data", ErrVoid)
	}
	for i, present := range m.present {
		if !present && m.Phases[i] != finished {
			return fmt.Errorf("%w: client %d of %d stopped before the end of the run", ErrVoid, i+1, m.Options.Clients)
		}
	}
	if len(m.Phases) < m.Options.Clients || slices.ContainsFunc(m.Phases, func(p phase) bool { return p < wanted }) {
		return errWait
	}
	return nil
}

// participant is a client that has joined a run.
type participant struct {
	dataset
	run    string
	number int // from 1
}

// join waits until no earlier run uses the data, and joins the next one.
func (d dataset) join(ctx context.Context, options Options) (p participant, err error) {
	err = poll(ctx, 10*pollPeriod, func() error { // rarely, because the earlier run is being measured
		return d.update(ctx, func(tx *clerk.Txn, m *manifest) error {
			if err := m.admit(options, rand.Text()); err != nil {
				return err
			}
			p = participant{d, m.Run, len(m.Phases)}
			return tx.PutFor(d.presenceKey(p.run, p.number), nil, presenceTTL)
		})
	})
	return p, err
}

// report publishes that the client has reached a phase, and renews its presence key.
func (p participant) report(ctx context.Context, reached phase) error {
	return p.update(ctx, func(tx *clerk.Txn, m *manifest) error {
		if m.Run != p.run || len(m.present) < p.number || !m.present[p.number-1] {
			return fmt.Errorf("%w: this client was out of contact for more than %v", ErrVoid, presenceTTL)
		}
		if err := m.checkPhase(p.run, joined); errors.Is(err, ErrVoid) {
			return err
		}
		m.Phases[p.number-1] = max(m.Phases[p.number-1], reached)
		return tx.PutFor(p.presenceKey(p.run, p.number), nil, presenceTTL)
	})
}

// await waits until all clients have reached a phase.
func (p participant) await(ctx context.Context, wanted phase) error {
	return poll(ctx, pollPeriod, func() error {
		return p.view(ctx, func(m *manifest) error { return m.checkPhase(p.run, wanted) })
	})
}

// stayPresent renews the presence key until leave is called. If it cannot, the context ends before the key expires.
func (p participant) stayPresent(parent context.Context) (_ context.Context, leave func()) {
	ctx, cancel := context.WithCancelCause(parent)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for env.Sleep(ctx, env.Machine(), presencePeriod) == nil {
			if err := p.report(ctx, joined); err != nil {
				cancel(err)
			}
		}
	}()
	return ctx, func() {
		cancel(nil)
		<-stopped
		limited, stop := context.WithTimeout(context.WithoutCancel(parent), deleteTimeout)
		defer stop()
		_ = deleteKeys(limited, p.clerk, []string{p.presenceKey(p.run, p.number)}) // otherwise it expires
	}
}

// poll repeats a function while it returns errWait, or its snapshot has not outlasted a fault.
func poll(ctx context.Context, period time.Duration, try func() error) error {
	for {
		if err := try(); !errors.Is(err, errWait) && !errors.Is(err, clerk.ErrSnapshotTooOld) {
			return err
		}
		if err := env.Sleep(ctx, env.Machine(), period); err != nil {
			return err
		}
	}
}
