package report

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// option is one flag of `viewline bench`, without the dashes. An empty value means that it is not given.
type option struct{ name, value string }

// faultSeparator joins the values of --fault, which may be given several times.
const faultSeparator = "; "

// String writes the flag as a shell and the command accept it.
func (o option) String() string {
	switch o.name {
	case "leases", "together", "tls", "sequential", "bounded", "any-shards", "consistent-reads":
		return "--" + o.name + "=" + quoted(o.value)
	case "fault":
		var flags []string
		for fault := range strings.SplitSeq(o.value, faultSeparator) {
			flags = append(flags, "--fault "+quoted(fault))
		}
		return strings.Join(flags, " ")
	default:
		return "--" + o.name + " " + quoted(o.value)
	}
}

// quoted writes a value as one word of a shell.
func quoted(value string) string {
	if regexp.MustCompile(`^[\w.,:/=+-]+$`).MatchString(value) {
		return value
	}
	return "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
}

// flagsOf returns the flags of `viewline bench` for a setting, always in the same order. The log and the leases are the effective
// ones. A flag that the command refuses for this kind of load has no value.
func flagsOf(setting sweep.Setting) []option {
	load, own, terms := setting.Load.WithDefaults(), setting.Cluster, setting.Terms()
	given := func(applies bool, value any) string {
		if !applies {
			return ""
		}
		return fmt.Sprint(value)
	}
	var faults []string
	for _, fault := range load.Faults {
		faults = append(faults, fmt.Sprintf("%v at %v", fault, fault.At))
	}
	staleness := ""
	if load.Staleness != nil {
		staleness = load.Staleness.String()
	}
	txn, keyed := load.Kind == bench.Transaction, load.Kind != bench.RunYCSB && load.Kind != bench.Queue
	builtIn := slices.Contains(bench.Kinds(), load.Kind)
	sized := builtIn && load.Kind != bench.RunYCSB && load.Kind != bench.Add && !load.Bounded
	temporary := own.Shards > 0
	return []option{
		{"kind", string(load.Kind)},
		{"ycsb", ycsbOf(load.YCSB)},
		{knobWarehouses, given(load.Warehouses > 0, load.Warehouses)},
		{"mix", load.Mix},
		{"reads", given(txn, load.Reads)},
		{"writes", given(txn && load.WriteFraction == 0, load.Writes)},
		{"write-fraction", given(load.WriteFraction > 0, load.WriteFraction)},
		{"read-only-fraction", given(load.ReadOnlyFraction > 0, load.ReadOnlyFraction)},
		{"sequential", given(load.Sequential, true)},
		{"bounded", given(load.Bounded, true)},
		{"think", given(load.Think > 0, load.Think)},
		{"stall", given(load.Stall > 0, load.Stall)},
		{"stall-fraction", given(load.Stall > 0, load.StallFraction)},
		{"spread", given(keyed && builtIn && !load.AnyShards, load.Shards)},
		{"any-shards", given(load.AnyShards, true)},
		{"one-shard", given(keyed && load.OneShard > 0, load.OneShard)},
		{knobConcurrency, string(cmp.Or(load.Concurrency, bench.Default))},
		{"consistent-reads", given(load.ConsistentReads, true)},
		{"backoff", given(load.Backoff > 0, load.Backoff)},
		{"backoff-limit", given(load.BackoffLimit > 0, load.BackoffLimit)},
		{knobCallers, given(load.Offered == 0, load.Callers)},
		{"clerks", fmt.Sprint(load.Clerks)},
		{knobTheta, given(keyed && load.Warehouses == 0 || load.YCSB != nil && load.YCSB.Skew != nil, load.Theta)},
		{knobRate, fmt.Sprint(load.Rate)},
		{knobOffered, given(load.Offered > 0, load.Offered)},
		{"deadline", given(load.Deadline > 0, load.Deadline)},
		{"staleness", staleness},
		{"read-deadline", given(load.Staleness != nil, load.ReadDeadline)},
		{"keys", given(keyed, load.Keys)},
		{"value-bytes", given(sized, load.ValueBytes)},
		{"warm-up", load.WarmUp.String()},
		{"duration", load.Duration.String()},
		{"shards", given(temporary, own.Shards)},
		{"replicas", given(temporary, cmp.Or(own.Replicas, 3))},
		{knobBackend, given(temporary, terms.Backend)},
		{"leases", given(temporary, terms.Leases)},
		{"log", given(temporary, terms.Log)},
		{"together", given(temporary, own.Together)},
		{"memory", own.Memory},
		{"tls", given(own.TLS, true)},
		{"placement", cmp.Or(given(own.Ranged > 0, "range"), given(own.HashTags || load.HashTags, "hashtag"))},
		{"fault", strings.Join(faults, faultSeparator)},
		{"regions", given(own.Regions != nil, own.Regions)},
	}
}

// ycsbOf returns the letter of a standard workload, or else the properties in JSON.
func ycsbOf(workload *bench.YCSB) string {
	if workload == nil {
		return ""
	}
	unskewed := *workload
	unskewed.Skew = nil               // --theta gives it
	text, _ := json.Marshal(unskewed) // numbers and names
	for letter := range strings.SplitSeq("abcdef", "") {
		standard, _ := bench.YCSBOf(letter)
		if same, _ := json.Marshal(standard); string(same) == string(text) {
			return letter
		}
	}
	return string(text)
}

// flagsSetBy returns the flags whose values depend on some knobs.
func flagsSetBy(knobs []string) []string {
	flags := strings.Split(strings.Join(knobs, "+"), "+")
	if slices.Contains(flags, "write-fraction") { // a fraction of 0 is stored as --writes 0
		flags = append(flags, "writes")
	}
	return flags
}

// sharedBy returns the flags that have one value in all runs, apart from some knobs. Where a flag names a file, it has a placeholder,
// and another fact describes the file.
func sharedBy(runs []sweep.Run, except []string) []Fact {
	flags := flagsOf(runs[0].Setting)
	for _, run := range runs[1:] {
		for i, f := range flagsOf(run.Setting) {
			if flags[i].value != f.value {
				flags[i].value = ""
			}
		}
	}
	except = flagsSetBy(except)
	facts := []Fact{{Name: "The same in all runs"}}
	for _, f := range flags {
		if f.value == "" || slices.Contains(except, f.name) {
			continue
		}
		if f.name == "regions" || f.name == "ycsb" && len(f.value) > 1 {
			file := strings.ToUpper(f.name) + "_FILE"
			facts, f.value = append(facts, Fact{Name: file, Value: f.value}), file
		}
		facts[0].Flags = append(facts[0].Flags, f.String())
	}
	return facts
}
