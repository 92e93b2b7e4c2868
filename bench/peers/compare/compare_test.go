package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/bench/peers/internal/worker"
	"github.com/viewline/viewline/internal/measure/ratio"
)

// machine runs fake sides in virtual time. Its speed swings by 30 % either way in 12 seconds.
type machine struct {
	began   time.Time
	latency map[string]time.Duration // of an operation, by side
	audit   func(worker.Job) error

	mu     sync.Mutex
	events []string
}

func newMachine(other string, ourLatency, theirLatency time.Duration) *machine {
	return &machine{
		began: time.Now(), latency: map[string]time.Duration{side.Viewline: ourLatency, other: theirLatency},
		audit: func(worker.Job) error { return nil },
	}
}

func (m *machine) log(event string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.events = append(m.events, event)
}

func (m *machine) start(_ context.Context, job worker.Job) (subject, error) {
	m.log("+" + job.Name)
	return &fakeSide{machine: m, job: job}, nil
}

// fakeSide has one caller, and two fsyncs for each operation.
type fakeSide struct {
	*machine
	job    worker.Job
	fsyncs uint64
}

func (f *fakeSide) operate(ctx context.Context, _ bool) error {
	drift := 1 + 0.3*math.Sin(2*math.Pi*time.Since(f.began).Seconds()/12)
	time.Sleep(time.Duration(drift * float64(f.latency[f.job.Name])))
	f.fsyncs += 2
	return ctx.Err()
}

func (f *fakeSide) Turn(ctx context.Context, request alternate.Request) (alternate.Response, error) {
	return alternate.RunTurn(ctx, []alternate.Caller{f.operate}, request)
}

func (f *fakeSide) Run(context.Context) (side.Figures, error) {
	figures := side.Figures{}
	figures.SetTime(f.latency[f.job.Name] * time.Duration(f.job.Feature.Size))
	return figures, nil
}

func (f *fakeSide) Counters(context.Context) (side.Counters, error) {
	return side.Counters{Fsyncs: f.fsyncs}, nil
}

func (f *fakeSide) Audit(context.Context) (string, error) { return "", f.audit(f.job) }
func (f *fakeSide) CPUTime() time.Duration                { return 0 }

func (f *fakeSide) Close() error {
	f.log("-" + f.job.Name)
	return nil
}

// compare runs the loop of pairs. It accepts every pair, however busy the real host is.
func (m *machine) compare(ctx context.Context, t *testing.T, terms, arguments string) (report, error) {
	o, err := parse(strings.Fields("--busy-retries 0 " + arguments))
	require.NoError(t, err)
	settings, err := o.settings()
	require.NoError(t, err)
	records, err := rounds{options: o, terms: terms, start: m.start, progress: io.Discard}.measure(ctx, settings)
	return newReport(nil, settings, records), err
}

func TestRatiosOnADriftingMachine(t *testing.T) {
	for _, c := range []struct {
		latency           time.Duration
		want              float64
		verdict, sentence string
	}{
		{2000 * time.Microsecond, 1, ratio.Equal, "faster in 0, slower in 0, and equal within 10 % in 1"},
		{2100 * time.Microsecond, 1 / 1.05, ratio.Differs, "faster in 0, slower in 1"},
		{1000 * time.Microsecond, 2, ratio.Differs, "faster in 1, slower in 0"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, err := newMachine(side.Old, c.latency, 2*time.Millisecond).compare(t.Context(), t, "", "--rows put1")
			require.NoError(t, err)
			speed := r.lines[0].ratio(side.Rate).Estimate
			assert.Equal(t, 6, speed.Pairs)
			assert.InEpsilon(t, c.want, speed.Mean, 0.01)
			assert.Equal(t, c.verdict, speed.Verdict)
			assert.Contains(t, r.verdict(), c.sentence)
			assert.InDelta(t, 2, r.lines[0].figure(side.Fsyncs, theirs).Median, 1e-9)
		})
	}
}

func TestLongOperationsRunAloneInAlternatingOrder(t *testing.T) {
	m := newMachine(side.Postgres, time.Millisecond, 3*time.Millisecond)
	r, err := m.compare(t.Context(), t, "", "--with postgres --rows restore --pairs 2")
	require.NoError(t, err)
	const order = "+postgres -postgres +viewline -viewline +viewline -viewline +postgres -postgres"
	assert.Equal(t, strings.Fields(order), m.events)
	assert.InDelta(t, 3, r.lines[0].ratio(side.Rate).Estimate.Mean, 1e-9)
}

func TestAFailedAuditOfEitherSideStopsBoth(t *testing.T) {
	for _, name := range []string{side.Viewline, side.Old} {
		synctest.Test(t, func(t *testing.T) {
			m, wrong := newMachine(side.Old, time.Millisecond, time.Millisecond), errors.New("wrong data")
			m.audit = func(job worker.Job) error { return map[string]error{name: wrong}[job.Name] }
			r, err := m.compare(t.Context(), t, "", "--rows put1")
			require.ErrorIs(t, err, wrong)
			assert.Empty(t, r.lines)
			assert.ElementsMatch(t, []string{"+viewline", "+old", "-viewline", "-old"}, m.events)
		})
	}
}

// An interrupted comparison reports its complete pairs, measures each pair once, and rejects another build.
func TestResume(t *testing.T) {
	arguments := "--rows put1 --pairs 3 --results " + filepath.Join(t.TempDir(), "pairs.jsonl")
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(side.Old, time.Millisecond, time.Millisecond)
		interrupted, cancel := context.WithTimeout(t.Context(), 10*time.Second) // in the second pair
		defer cancel()
		r, err := m.compare(interrupted, t, "a build", arguments)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Len(t, r.lines[0].pairs, 1)

		r, err = m.compare(t.Context(), t, "a build", arguments)
		require.NoError(t, err)
		require.Len(t, r.lines[0].pairs, 3)
		require.Len(t, m.events, 4*4, "four pairs have started and stopped both sides")

		_, err = m.compare(t.Context(), t, "another build", arguments)
		require.ErrorContains(t, err, "use another file")
	})
}

func TestReport(t *testing.T) {
	r, err := newMachine(side.Old, time.Millisecond, 4*time.Millisecond).
		compare(t.Context(), t, "", "--rows restore:10,restore:100 --pairs 3")
	require.NoError(t, err)
	for _, l := range r.lines {
		for i := range l.pairs {
			l.pairs[i].Sides[ours].Interference.Others, l.pairs[i].Sides[theirs].Interference.Others = 0, 0
		}
	}
	r.lines[0].pairs[0].Sides[theirs].Interference.Stolen = 0.5
	r.lines[0].pairs[1].Sides[theirs].Warning = "1 operation failed"
	var text strings.Builder
	require.NoError(t, r.write(&text, formatTable, false))
	assert.Regexp(t, "^Warning: the machine was busy", text.String())
	for _, want := range []string{
		"restore:10: in round 2 of old, 1 operation failed.",
		"restore:100: viewline has 10 times the ms of a tenth of the size.",
		"row pairs viewline other side operations/s restore:10 3 10 ms old 40 ms 4 restore:100 3 100 ms old 400 ms 4",
	} {
		assert.Contains(t, strings.Join(strings.Fields(text.String()), " "), want)
	}
	assert.Contains(t, r.summary().CSV(), "\nrestore:10,size 10,1,viewline : old,ratio of ms,3,0.25,")

	text.Reset()
	require.NoError(t, r.write(&text, formatJSON, false))
	var decoded struct{ Rows []jsonLine }
	require.NoError(t, json.Unmarshal([]byte(text.String()), &decoded))
	assert.InDelta(t, 4, decoded.Rows[1].Ratios[side.Rate].Mean, 1e-9)
}

func TestVerdictAllowsForTheNumberOfRows(t *testing.T) {
	var l line
	for _, rate := range []float64{105, 110, 115, 125, 130, 140} {
		sides := [2]outcome{{Figures: side.Figures{side.Rate: rate}}, {Figures: side.Figures{side.Rate: 100}}}
		l.pairs = append(l.pairs, record{Sides: sides})
	}
	assert.Contains(t, report{lines: []line{l}}.verdict(), "faster in 1,")
	many := report{lines: slices.Repeat([]line{l}, 15)}
	assert.Regexp(t, `faster in 0, .*\nInconclusive rows: 15; --pairs \d+ would`, many.verdict())
}
