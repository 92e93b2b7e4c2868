package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/viewline/viewline/bench/internal/historyfile"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/measure/benchcli"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/recorder"
	"github.com/viewline/viewline/txn"
)

// historyHeader identifies a history file.
type historyHeader struct {
	Run     string `json:"run"`
	Client  int    `json:"client"` // from 1
	Clients int    `json:"clients"`
}

// historyFooter has a client's figures, and its part of the verdict.
type historyFooter struct {
	Result    Result    `json:"result"`
	Latencies latencies `json:"latencies"`
	Began     time.Time `json:"began"`               // the start of the measurement, by the coordinator's clock
	Failure   string    `json:"failure,omitempty"`   // the first failed operation
	Misorder  string    `json:"misorder,omitempty"`  // a violation of real-time order, which ends the history
	Committed int64     `json:"committed,omitempty"` // the sum of the client's tallies
	// Only client 1 has the results of Workload.Check: the change of the tally, and the error.
	Found     int64  `json:"found,omitempty"`
	Violation string `json:"violation,omitempty"`
}

// RunClient is one of the Options.Clients processes that run a workload together on the data of Load. All must have the
// same options. It waits for the others, runs its callers, and writes its transactions and figures to history. Only
// Merge can give the verdict.
//
// The first client to arrive also records the data before and after the run.
func RunClient(ctx context.Context, target Target, options Options, history io.Writer) error {
	if options.Clients < 1 {
		return fmt.Errorf("%w: clients: %d, need 1 to %d", ErrOptions, options.Clients, clientsMax)
	}
	if err := options.validateShared(); err != nil {
		return err
	}
	r, err := newRun(ctx, target, options)
	if err != nil {
		return err
	}
	defer r.close()
	d, err := openDataset(ctx, target, options.Prefix)
	if err != nil {
		return err
	}
	defer d.close()
	p, err := d.join(ctx, r.options)
	if err != nil {
		return err
	}
	present, leave := p.stayPresent(ctx)
	defer leave()
	benchcli.ReportJoined(ctx, p.number)
	c := client{run: r, participant: p}
	c.file = historyfile.NewWriter(history, historyHeader{Run: p.run, Client: p.number, Clients: options.Clients})
	r.firstCaller, r.verifier.stream.Forward = (p.number-1)*r.options.Callers, c.file.Transaction
	if err = c.participate(present, target); err != nil && present.Err() != nil && ctx.Err() == nil {
		return ctxerr.OwnCause(present, ctx)
	}
	return err
}

// participate runs the client's part of a run that it has joined.
func (c *client) participate(ctx context.Context, target Target) (err error) {
	if err := c.prepare(ctx); err != nil {
		return err
	}
	if c.measured, err = c.measure(ctx, target); err != nil {
		return err
	}
	if err := c.recordStart(ctx); err != nil {
		return err
	}
	if err := c.conclude(ctx); err != nil {
		return err
	}
	return c.writeFooter()
}

// client is the state of RunClient.
type client struct {
	*run
	participant   participant
	file          *historyfile.Writer
	began         time.Time  // see historyFooter
	before, after inspection // only of client 1
}

// prepare returns when the initial data is recorded and all clients are ready.
func (c *client) prepare(ctx context.Context) (err error) {
	p := c.participant
	if p.number == 1 {
		if c.before, err = c.inspect(ctx, p.clerk, c.writeSeeds); err != nil {
			return fmt.Errorf("bench: reading the initial values: %w", err)
		}
		if c.before.violation != nil {
			return fmt.Errorf("%w: the data was inconsistent before the run: %w", ErrVoid, c.before.violation)
		}
		if err := c.wait(ctx, c.options.staleness()); err != nil { // until stale snapshots contain these versions
			return err
		}
	}
	if err := p.report(ctx, ready); err != nil {
		return err
	}
	return p.await(ctx, ready)
}

func (c *client) writeSeeds(page []clerk.Object) {
	for _, object := range page {
		put := recorder.HashedWrite(txn.WriteEntry{OID: object.OID, Kind: txn.Put, Value: object.Value})
		c.file.Seed(historyfile.Seed{Put: put, Version: object.Version, Expires: object.Expires})
	}
}

// recordStart converts the start of the measurement to the coordinator's clock, which all clients share.
func (c *client) recordStart(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	return c.participant.clerk.View(ctx, func(s *clerk.Snapshot) error {
		c.began = time.UnixMilli(int64(s.Timestamp().Millis())).Add(-time.Since(c.timeline.began))
		return nil
	})
}

// conclude reports the end of the load. Client 1 waits for the others, and records the final data.
func (c *client) conclude(ctx context.Context) (err error) {
	p := c.participant
	if err := p.report(ctx, finished); err != nil || p.number != 1 {
		return err
	}
	if err := p.await(ctx, finished); err != nil {
		return err
	}
	if c.after, err = c.inspectFinal(ctx); err != nil {
		return fmt.Errorf("bench: reading the final values: %w", err)
	}
	return nil
}

func (c *client) writeFooter() error {
	misorder := c.verifier.finish()
	if errors.Is(misorder, check.ErrHorizon) {
		return fmt.Errorf("%w: %w", ErrVoid, misorder)
	}
	c.measured.Recorded = c.verifier.count
	footer := historyFooter{
		Result: *c.measured, Latencies: c.timeline.latencies(), Failure: textOf(c.failure), Misorder: textOf(misorder),
		Found: c.after.tally - c.before.tally, Violation: textOf(c.after.violation), Began: c.began,
	}
	if w, ok := asTallied(c.workload); ok {
		footer.Committed = w.committedTally()
	}
	if err := c.file.Finish(footer); err != nil {
		return fmt.Errorf("bench: writing the history: %w", err)
	}
	return nil
}

// textOf and errorOf convert an error for a footer, and back.
func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func errorOf(text string) error {
	if text == "" {
		return nil
	}
	return errors.New(text)
}
