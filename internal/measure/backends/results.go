package backends

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// ErrResults matches every error about a file of results.
var ErrResults = errors.New("backends: results cannot be used")

// Environment is the machine, the build and the time of a run.
type Environment struct {
	At  time.Time `json:"at"`
	Go  string    `json:"go"`
	OS  string    `json:"os"`
	CPU int       `json:"cpu"`
	// Revision is the source revision, with a + for local changes; empty if the binary does not record it.
	Revision string `json:"revision,omitempty"`
	// Load is the machine's load average before the run; empty if unavailable.
	Load string `json:"load,omitempty"`
	// Interference is the CPU time that the run lost to other programs.
	Interference hostload.Usage `json:"interference,omitzero"`
}

// String describes the machine and the program.
func (e Environment) String() string {
	text := fmt.Sprintf("%d cores, %s, %s", e.CPU, e.OS, e.Go)
	if e.Revision != "" {
		text += ", revision " + e.Revision
	}
	return text
}

func currentEnvironment() Environment {
	return Environment{
		At: time.Now().UTC().Truncate(time.Second), Go: runtime.Version(), OS: runtime.GOOS + "/" + runtime.GOARCH, CPU: runtime.NumCPU(),
		Revision: revision(), Load: runner.LoadAverage(),
	}
}

func revision() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	setting := func(name string) string {
		at := slices.IndexFunc(info.Settings, func(s debug.BuildSetting) bool { return s.Key == name })
		if at < 0 {
			return ""
		}
		return info.Settings[at].Value
	}
	short := setting("vcs.revision")
	short = short[:min(len(short), 12)]
	if setting("vcs.modified") == "true" {
		short += "+"
	}
	return short
}

// Record is one run. Depending on its scenario, one of Speed, Outage and Return is set.
type Record struct {
	Cell
	Backend string `json:"backend"`
	// Run is the round, from 1. The backends' runs of one round are consecutive.
	Run int `json:"run"`
	// Void is the number of void attempts before this run.
	Void     int               `json:"void"`
	Duration time.Duration     `json:"duration_ns"`
	Warmup   time.Duration     `json:"warmup_ns"`
	Behind   int64             `json:"behind_bytes,omitempty"`
	Terms    Terms             `json:"terms"`
	Place    Environment       `json:"place"`
	Policy   Policy            `json:"policy"`
	Speed    *ThroughputResult `json:"speed,omitempty"`
	Outage   *FailoverResult   `json:"outage,omitempty"`
	Return   *CatchupResult    `json:"return,omitempty"`
	// Regions describes Options.Regions.
	Regions string `json:"regions,omitempty"`
}

// terms are the conditions that must be the same for records to be compared.
type terms struct {
	duration, warmup time.Duration
	behind           int64
	terms            Terms
	regions          string
}

func (r *Record) terms() terms { return terms{r.Duration, r.Warmup, r.Behind, r.Terms, r.Regions} }

// results are the records of a file.
type results []Record

// ReadResults reads the records of a file.
func ReadResults(path string) ([]Record, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrResults, err)
	}
	var all results
	_, err = runner.ReadLines(file, all.decode)
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrResults, path, err)
	}
	return all, nil
}

func (r *results) decode(line []byte) error {
	var record Record
	if err := json.Unmarshal(line, &record); err != nil {
		return err
	}
	if record.Backend == "" || record.Run < 1 || record.Speed == nil && record.Outage == nil && record.Return == nil {
		return errors.New("not a record of a run")
	}
	*r = append(*r, record)
	return nil
}

// find returns the stored record of a run, or nil. It fails if a record of the same scenario has other terms, because the two could not
// be compared.
func (r *results) find(want *Record) (found *Record, err error) {
	for i := range *r {
		have := &(*r)[i]
		if err := have.checkTerms(want); err != nil {
			return nil, err
		}
		if have.Cell == want.Cell && have.Backend == want.Backend && have.Run == want.Run {
			found = have
		}
	}
	return found, nil
}

// checkTerms returns an ErrResults if two runs of one scenario have different terms.
func (r *Record) checkTerms(other *Record) error {
	if r.Scenario != other.Scenario || r.terms() == other.terms() {
		return nil
	}
	return fmt.Errorf("%w: run %d of %s (%v) has other settings than run %d of %s (%v), %+v and %+v: use another file",
		ErrResults, r.Run, r.Backend, r.Cell, other.Run, other.Backend, other.Cell, r.terms(), other.terms())
}
