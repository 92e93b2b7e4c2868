package main

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/bench"
)

// countedRunMax limits a run of a number of operations, unless its file has maxexecutiontime.
const countedRunMax = time.Hour

// readYCSB returns a standard workload by its letter, or the one in a property file.
func readYCSB(name string) (bench.YCSBFile, error) {
	if len(name) == 1 {
		workload, err := bench.YCSBOf(name)
		return bench.YCSBFile{Workload: workload}, err
	}
	file, err := parseFile(name, bench.ParseYCSBFile)
	if errors.Is(err, fs.ErrNotExist) {
		return file, fmt.Errorf("--ycsb %s: no such file; the standard workloads are a to f", name)
	}
	return file, err
}

// applyYCSBFile takes the settings of the run from the property file, unless a flag says otherwise. If timed, the run lasts
// --duration in any case. It returns a note that names the properties without an effect, or "".
func (f *benchFlags) applyYCSBFile(given func(flag string) bool, timed bool) (note string) {
	file, ignored := f.ycsbFile, []string(nil)
	for _, name := range file.Ignored {
		ignored = append(ignored, strings.Trim(strconv.Quote(name), `"`)) // no control characters reach the terminal
	}
	timed = timed || given("duration")
	applies := func(property string, set, overridden bool, flag string) bool {
		if set && overridden {
			ignored = append(ignored, fmt.Sprintf("%s (--%s applies)", property, flag))
		}
		return set && !overridden
	}
	if applies("threadcount", file.Callers > 0, given("callers"), "callers") {
		f.Callers, f.callers = file.Callers, []int{file.Callers}
	}
	if applies("target", file.Rate > 0, given("rate"), "rate") {
		f.Rate = file.Rate
	}
	if applies("operationcount", file.Operations > 0, timed, "duration") {
		f.Operations, f.Duration = file.Operations, countedRunMax
	}
	if applies("maxexecutiontime", file.Duration > 0, timed, "duration") {
		f.Duration = file.Duration
	}
	if len(ignored) == 0 {
		return ""
	}
	return fmt.Sprintf("note: %s: ignored properties: %s\n", f.ycsb, strings.Join(ignored, ", "))
}
