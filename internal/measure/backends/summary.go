package backends

import (
	"slices"
	"time"

	"github.com/viewline/viewline/internal/measure/runner"
)

// Spread describes the distribution of a value over several runs.
type Spread struct {
	Runs   int     `json:"runs"`
	Median float64 `json:"median"`
	// Low and High are a distribution-free confidence interval for the median, at the level Confidence. With fewer than six runs they are
	// the minimum and the maximum, and Confidence is below 95 %.
	Low        float64 `json:"low"`
	High       float64 `json:"high"`
	Confidence float64 `json:"confidence"`
}

// Figure is one measured value, over the runs of a cell.
type Figure struct {
	Name string `json:"name"`
	// Digits is the number of decimal places.
	Digits int `json:"-"`
	Spread
	// Values are those of all runs, in order.
	Values []float64 `json:"values"`
}

// Summary has all runs of one cell with one backend.
type Summary struct {
	Cell
	Backend string   `json:"backend"`
	Figures []Figure `json:"figures"`
	// Ratios divide the first backend's runs by this backend's, round by round. They are empty for the first backend,
	// for one with another kind of log, and without paired runs.
	Ratios []Figure `json:"ratios,omitempty"`
	// Void is the number of void runs, and Load the minimum and maximum load average of the machine before a run.
	Void int       `json:"void"`
	Load [2]string `json:"load"`
}

// metric extracts one figure from a record.
type metric struct {
	name   string
	digits int
	of     func(r *Record) float64
	// compared is set if the figure has ratios.
	compared bool
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// metricsOf returns the figures of a scenario, the most important first.
func metricsOf(scenario string) []metric {
	switch scenario {
	case Failover:
		return []metric{{"ms to the next commit", 0, func(r *Record) float64 { return milliseconds(r.Outage.Took) }, true}}
	case Catchup:
		return []metric{
			{"s to catch up", 2, func(r *Record) float64 { return r.Return.Took.Seconds() }, true},
			{"MiB received", 1, func(r *Record) float64 { return float64(r.Return.Bytes) / (1 << 20) }, true},
			{"of a checkpoint", 1, func(r *Record) float64 { return float64(r.Return.Fetched) / (1 << 20) }, false},
			{"ops/s whole", 0, func(r *Record) float64 { return r.Return.Whole }, false},
			{"ops/s down", 0, func(r *Record) float64 { return r.Return.Down }, false},
			{"ops/s while", 0, func(r *Record) float64 { return r.Return.While }, false},
			{"while/whole", 2, func(r *Record) float64 { return r.Return.Share() }, false},
		}
	default:
		return []metric{
			{"ops/s", 0, func(r *Record) float64 { return r.Speed.PerSecond }, true},
			{"p50 ms", 2, func(r *Record) float64 { return milliseconds(r.Speed.P50) }, false},
			{"p99 ms", 2, func(r *Record) float64 { return milliseconds(r.Speed.P99) }, false},
			{"p99.9 ms", 2, func(r *Record) float64 { return milliseconds(r.Speed.P999) }, false},
			{"max ms", 1, func(r *Record) float64 { return milliseconds(r.Speed.Max) }, false},
			{"CPU s", 2, func(r *Record) float64 { return r.Speed.CPUSeconds }, false},
			{"CPU us/op", 1, func(r *Record) float64 { return r.Speed.CPUMicros }, true},
			{"fsyncs/op", 3, func(r *Record) float64 { return r.Speed.Fsyncs }, false},
			{"messages/op", 3, func(r *Record) float64 { return r.Speed.Messages }, false},
			{"flushes/op", 3, func(r *Record) float64 { return r.Speed.Flushes }, false},
			{"bytes/op", 0, func(r *Record) float64 { return r.Speed.Bytes }, false},
		}
	}
}

// Summarize groups records by cells and backends, in the order of their first appearance.
func Summarize(records []Record) []Summary { return summarize(records, registry()) }

func summarize(records []Record, known []backend) (all []Summary) {
	var cells []Cell
	var names []string
	for i := range records {
		if !slices.Contains(cells, records[i].Cell) {
			cells = append(cells, records[i].Cell)
		}
	}
	for _, cell := range cells {
		of := map[string][]*Record{}
		names = names[:0]
		for i := range records {
			r := &records[i]
			if r.Cell != cell {
				continue
			}
			if of[r.Backend] == nil {
				names = append(names, r.Backend)
			}
			of[r.Backend] = append(of[r.Backend], r)
		}
		baseline, _ := find(known, names[0])
		for i, name := range names {
			s := summaryOf(of[name])
			if chosen, _ := find(known, name); i > 0 && chosen.wal == baseline.wal {
				s.Ratios = ratiosOf(of[names[0]], of[name])
			}
			all = append(all, s)
		}
	}
	return all
}

// summaryOf summarizes the records of one cell and one backend.
func summaryOf(records []*Record) Summary {
	slices.SortStableFunc(records, func(a, b *Record) int { return a.Run - b.Run })
	s := Summary{Cell: records[0].Cell, Backend: records[0].Backend}
	for _, m := range metricsOf(s.Scenario) {
		s.Figures = append(s.Figures, figureOf(m.name, m.digits, runner.Values(records, m.of)))
	}
	var loads []float64
	for _, r := range records {
		s.Void += r.Void
		loads = appendLoad(loads, r.Place.Load)
	}
	if len(loads) > 0 {
		s.Load = [2]string{number(slices.Min(loads), 1), number(slices.Max(loads), 1)}
	}
	return s
}

// ratiosOf returns the ratios between runs of the same round.
func ratiosOf(first, second []*Record) (ratios []Figure) {
	pairs := runner.Pairs(first, second, func(r *Record) int { return r.Run })
	for _, m := range metricsOf(first[0].Scenario) {
		if values := runner.PairedRatios(pairs, m.of); m.compared && len(values) > 0 {
			ratios = append(ratios, figureOf(m.name, 2, values))
		}
	}
	return ratios
}

func figureOf(name string, digits int, values []float64) Figure {
	return Figure{Name: name, Digits: digits, Spread: Spread(runner.Summarize(values)), Values: values}
}
