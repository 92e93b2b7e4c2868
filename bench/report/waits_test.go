package report

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// withOCC returns a sweep in which the results of plain OCC are better by a factor, and then changed.
func withOCC(t *testing.T, factor float64, change func(*bench.Result)) Sweep {
	s := scaledSweep(t, knobTheta, []string{"dependencies", "occ"}, occTimes(factor))
	for _, run := range s.Runs {
		if run.Load.Concurrency == bench.OCC {
			change(run.Result)
		}
	}
	return s
}

func TestStarvationIsShown(t *testing.T) {
	s := withOCC(t, 2, func(r *bench.Result) {
		r.Starved, r.Max = 0.75, 12*time.Second
		r.Sample.MaxIsLowerBound = true
	})
	page, html := pageOf(t, "starved.html", s.Header, s.Runs)
	assert.Contains(t, html, "<td>75 %</td><td>2,000</td><td>5</td><td>≥12,000</td>")
	assert.Contains(t, plotOf(t, page, "p99-by-theta").Answer,
		"With plain OCC at skew 2, 75 % of the callers completed nothing.")
	assert.Contains(t, markdownOf(s), "| ≥12,000 | 0.75 |")
	assert.Contains(t, csvOf(s), "2,occ,share starved,6,0.75,")

	s = withOCC(t, 2, func(*bench.Result) {})
	_, html = pageOf(t, "fed.html", s.Header, s.Runs)
	assert.NotContains(t, html, "starved")
}

func TestNoP99FromTooFewCalls(t *testing.T) {
	s := withOCC(t, 0.125, func(r *bench.Result) { r.Sample.Finished = 99 })
	page, _ := pageOf(t, "few-calls.html", s.Header, s.Runs)
	plot := plotOf(t, page, "p99-by-theta")
	assert.Len(t, plot.Chart.Rows, 2)
	assert.NotContains(t, plot.CSV, "occ")
	assert.NotRegexp(t, winnerPattern, plot.Answer)
	assert.Contains(t, plot.Notes, "There were too few calls for a p99 in 2 of 4 settings.")
	assert.Contains(t, plotOf(t, page, "latency").Answer, "with plain OCC (p99: unknown")
	assert.NotRegexp(t, `occ,(ratio of )?p99`, csvOf(s))

	for _, run := range s.Runs {
		run.Result.Sample.Finished = 99
	}
	page, _ = pageOf(t, "fewer-calls.html", s.Header, s.Runs)
	assert.NotContains(t, page.Charts(), "p99-by-theta")
}

func TestALowerBoundCanLoseButNotWin(t *testing.T) {
	cutOff := func(r *bench.Result) { r.Sample.P99IsLowerBound = true }
	assert.Contains(t, sentences(t, withOCC(t, 0.5, cutOff)),
		"p99 latency is lowest with dependencies: 10 ms, against at least 20 for the next best.")
	assert.Contains(t, sentences(t, withOCC(t, 2, cutOff)), "there is no clear leader in p99 latency "+
		"(the order is inconclusive). Some runs were too short for their calls; raise --duration.")

	oneSkew := withOCC(t, 0.018, cutOff)
	oneSkew.Runs = slices.DeleteFunc(oneSkew.Runs, func(run sweep.Run) bool { return run.Knobs[knobTheta] == "1" })
	assert.Regexp(t, `a ratio of 0.018 \(0.018 to 0.018\).* With plain OCC, some runs give only a lower bound`,
		sentences(t, oneSkew))

	assert.Contains(t, csvOf(withOCC(t, 0.5, cutOff)), "ratio of p99")
	assert.NotContains(t, csvOf(withOCC(t, 2, cutOff)), "ratio of p99")
}

func TestAMissingP99IsNotGeneralized(t *testing.T) {
	s := scaledSweep(t, "reads", []string{"dependencies", "occ"}, occTimes(2))
	for _, run := range s.Runs {
		if run.Knobs["reads"] == "1" {
			run.Result.Sample.Finished = 99
		}
	}
	assert.Contains(t, sentences(t, s),
		"The p99 latency is lower in 1 of 2 settings (0.50 times as much) and unknown in 1.")
}

func TestFewCallsGiveNoWinner(t *testing.T) {
	s := withOCC(t, 1.2, func(r *bench.Result) { r.Time = &bench.Breakdown{Operations: 2, Mean: 5 * time.Second} })
	assert.NotContains(t, sentences(t, s), "is highest with")
	assert.Contains(t, sentences(t, withOCC(t, 1.2, func(*bench.Result) {})), "is highest with")
}

func TestOlderReleasesOmitTheWarmUp(t *testing.T) {
	const warning = "omits the calls that began in the warm-up"
	newer, older := withOCC(t, 1, func(*bench.Result) {}), withOCC(t, 1, func(r *bench.Result) { r.Sample = nil })
	older.Name = "older"
	_, html := pageOf(t, "older.html", older.Header, older.Runs)
	assert.Contains(t, html, warning)
	assert.Contains(t, markdownOf(older), warning)
	assert.NotContains(t, markdownOf(newer), warning)
	page, err := Compare(older, newer)
	assert.NoError(t, err)
	assert.Contains(t, page.Warning, warning)
}
