package report

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

// describeValue formats a knob's value for a sentence or a legend.
func describeValue(knob, value string) string {
	if knobs, values := strings.Split(knob, "+"), strings.Split(value, "+"); len(knobs) > 1 && len(knobs) == len(values) { // they change together
		if slices.Contains(knobs, knobBackend) {
			return describeBackend(knobs, values)
		}
		for i := range knobs {
			values[i] = describeValue(knobs[i], values[i])
		}
		if selectsMode(knob) {
			at := slices.Index(knobs, knobConcurrency)
			return values[at] + " (" + strings.Join(slices.Concat(values[:at], values[at+1:]), " + ") + ")"
		}
		return strings.Join(values, ", ")
	}
	switch knob {
	case knobTheta:
		return "skew " + value
	case knobCallers, "clerks", "reads", "writes", "replicas", knobWarehouses:
		return count(value, strings.TrimSuffix(knob, "s"))
	case knobShards:
		return count(value, "shard")
	case "spread":
		return count(value, "shard") + " per transaction"
	case "one-shard":
		return value + " of the transactions on one shard"
	case "keys":
		return count(value, "key")
	case "value-bytes":
		return count(value, "byte")
	case knobRate, knobOffered:
		return value + " operations per second"
	case "leases":
		return map[string]string{"true": "leases", "false": "no leases"}[value]
	case "sequential":
		return map[string]string{"true": "reads in sequence", "false": "reads in one round"}[value]
	case "bounded":
		return map[string]string{"true": "bounded adds", "false": "reads"}[value]
	case "consistent-reads":
		return map[string]string{"true": "consistent reads", "false": "default reads"}[value]
	case "together":
		return map[string]string{"true": "one process per machine", "false": "one process per replica"}[value]
	case "placement":
		if value == "hashtag" {
			return "hash tags"
		}
	case "tls":
		return map[string]string{"true": "TLS", "false": "plaintext"}[value]
	case knobBackend:
		return backendName(value)
	case knobConcurrency:
		if mode, found := benchmode.Find(value); found {
			return mode.Label
		}
		return value
	case "kind":
		return value
	}
	if value == "" || value == sweep.None {
		return "no " + knob
	}
	return knob + " " + value
}

// describeBackend names a backend and the flags that change with it, briefly enough for a legend: VR (wal + leases).
func describeBackend(knobs, values []string) string {
	var details []string
	for i, knob := range knobs {
		switch {
		case knob == "log":
			details = append(details, values[i])
		case knob != knobBackend && (knob != "leases" || values[i] == "true"):
			details = append(details, describeValue(knob, values[i]))
		}
	}
	name := backendName(values[slices.Index(knobs, knobBackend)])
	if len(details) == 0 {
		return name
	}
	return name + " (" + strings.Join(details, " + ") + ")"
}

func backendName(backend string) string {
	if name, known := map[string]string{"vr": "VR", "": "VR", "raft": "Raft"}[backend]; known {
		return name
	}
	return backend
}

func count(value, what string) string {
	if value == "1" {
		return "1 " + what
	}
	if n, err := strconv.Atoi(value); err == nil {
		value = number(float64(n))
	}
	return value + " " + what + "s"
}

func number(value float64) string { return runner.Number(value) }

// times formats a ratio with about two significant digits.
func times(ratio float64) string {
	if ratio >= 10 {
		return number(math.Round(ratio))
	}
	return fmt.Sprintf("%.2g", ratio)
}

// formatPercent formats a percentage with about two significant digits.
func formatPercent(percent float64) string {
	if percent >= 9.95 {
		return fmt.Sprintf("%.0f", percent)
	}
	return fmt.Sprintf("%.2g", percent)
}

// span formats the range of some values, or one value if both ends look the same. A figure that covers several settings
// is a span, because their median may be far from every run.
func span(values []float64, format func(float64) string) string {
	low := format(slices.Min(values))
	if high := format(slices.Max(values)); high != low {
		return low + " to " + high
	}
	return low
}

// list joins parts: a, b and c.
func list(parts []string) string {
	if len(parts) < 2 {
		return strings.Join(parts, "")
	}
	return strings.Join(parts[:len(parts)-1], ", ") + " and " + parts[len(parts)-1]
}

// with turns the name of a panel or a series into a phrase, such as " on VR with 2 shards and 64 callers at skew 0".
func with(conditions string) (phrase string) {
	if conditions == "" {
		return ""
	}
	previous := ""
	for condition := range strings.SplitSeq(strings.ReplaceAll(conditions, " and ", ", "), ", ") {
		word := preposition(condition)
		if word == previous {
			word = "and"
		}
		phrase, previous = phrase+" "+word+" "+condition, preposition(condition)
	}
	return phrase
}

func preposition(condition string) string {
	switch {
	case strings.HasPrefix(condition, "skew "):
		return "at"
	case strings.HasPrefix(condition, knobSweep+" "):
		return "in"
	case strings.HasPrefix(condition, backendName("vr")), strings.HasPrefix(condition, backendName("raft")):
		return "on"
	}
	return "with"
}

// label returns the name of a knob's axis.
func label(knob string) string {
	switch knob {
	case knobTheta:
		return "skew of the keys (theta)"
	case knobCallers:
		return "callers (concurrent operations)"
	}
	return knob
}

// trend says how throughput changes from the first setting of a line to the last, as one of several such claims.
func (d *data) trend(a *answer, line []sweep.Point, among int) string {
	from, to := line[0], line[len(line)-1]
	e := d.judge(throughputMetric(), to.Knobs, from.Knobs, among)
	a.restOn(e)
	rates := fmt.Sprintf("from %s to %s commits/s", number(from.Throughput.Median), number(to.Throughput.Median))
	if e.Verdict != ratio.Differs {
		return "goes " + rates + caveat(e)
	}
	verb := "grows"
	if e.Mean < 1 {
		verb = "falls"
	}
	return fmt.Sprintf("%s %s (%s times as much)", verb, rates, span([]float64{e.Low, e.High}, precisely))
}
