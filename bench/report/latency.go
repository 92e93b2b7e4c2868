package report

import (
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/bench/sweep"
)

// latency plots the distribution of latencies.
func (d *data) latency() (Plot, bool) {
	v := d.view()
	d.limit(&v, largePanelsMax)
	chart := Chart{Kind: "latency", X: "percentile", Y: "latency in ms", XLog: true, YLog: true}
	chart.Panels, chart.Series = v.names()
	chart.Colors = d.seriesColors(&v)
	t := newTable(d, "share", "milliseconds", "low", "high")
	parts := map[int]string{}
	for _, point := range d.points {
		panel, series, shown := v.locate(point.Knobs)
		for _, share := range d.quantiles(point) {
			t.add(point.Knobs, share.share, share.took)
			if shown && share.share < 1 {
				chart.Rows = append(chart.Rows, rowOf(panel, series, 1/(1-share.share), share.took))
			}
		}
		if shown && panel == len(chart.Panels)-1 {
			parts[series] = fmt.Sprintf("%s%s (p99: %s)", p50Support(point.Sample).millis(point.P50),
				with(chart.Series[series]), p99Support(point.Sample).millis(point.P99))
		}
	}
	var mentioned []string
	for _, series := range v.highlighted() {
		if part, ok := parts[series]; ok {
			mentioned = append(mentioned, part)
		}
	}
	if len(chart.Rows) == 0 || len(mentioned) == 0 {
		return Plot{}, false
	}
	return Plot{
		ID: "latency", Title: "How long does a caller wait?", Chart: chart, CSV: t.String(),
		Answer: fmt.Sprintf("The median latency%s is %s.", with(chart.Panels[len(chart.Panels)-1]), list(mentioned)),
		Notes: slices.Concat([]string{"The tail is on the right: at 99 %, one operation in 100 takes longer."},
			d.noteTails(), v.notes()),
	}, true
}

type quantile struct {
	share float64
	took  sweep.Interval
}

// quantiles summarises the latency distributions of a setting's runs. It omits quantiles so high that less than one
// operation lies above them.
func (d *data) quantiles(point sweep.Point) (all []quantile) {
	took := map[float64][]float64{}
	var shares []float64
	runs := 0
	for _, run := range d.runs {
		if !includes(run.Knobs, point.Knobs) {
			continue
		}
		runs++
		for _, s := range run.Result.Latency {
			if (1-s.Share)*float64(run.Result.Commits) < 1 && s.Share < 1 {
				continue
			}
			if _, known := took[s.Share]; !known {
				shares = append(shares, s.Share)
			}
			took[s.Share] = append(took[s.Share], float64(s.Took)/float64(time.Millisecond))
		}
	}
	slices.Sort(shares)
	for _, share := range shares {
		if len(took[share]) == runs {
			all = append(all, quantile{share, sweep.IntervalOf(took[share])})
		}
	}
	return all
}
