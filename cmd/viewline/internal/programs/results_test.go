package programs

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// calibration determines the loads that a program is offered.
type calibration struct {
	Latency  time.Duration
	Capacity float64
}

// record is the result of one program. direct and wrapped are the goodput of the overload as a share of the capacity,
// without and with a wrapper. halfLoad is the share of the calls that commit at half of the capacity.
type record struct {
	calibration
	direct, wrapped, halfLoad float64
}

func (r record) String() string {
	return fmt.Sprintf("direct %.3f, wrapped %.3f, half load %.3f", r.direct, r.wrapped, r.halfLoad)
}

// records has the results of some programs, by seed.
type records map[uint64]record

const (
	recordsFile   = "results.txt"
	recordsHeader = `# Written by TestSearch with -update. See docs/internals/OVERLOAD.md#the-search-over-programs.
# seed       latency   capacity  direct  wrapped  half load
`
)

func (all records) seeds() []uint64 { return slices.Sorted(maps.Keys(all)) }

// readRecords returns no records for a directory that has no file of them.
func readRecords(directory string) (records, error) {
	all, path := records{}, filepath.Join(directory, recordsFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return all, nil
	}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		seed, r, err := parseRecord(line)
		if err != nil {
			return nil, fmt.Errorf("%s: line %q: %w", path, line, err)
		}
		all[seed] = r
	}
	return all, err
}

func parseRecord(line string) (seed uint64, r record, err error) {
	var latency string
	if _, err = fmt.Sscanln(line, &seed, &latency, &r.Capacity, &r.direct, &r.wrapped, &r.halfLoad); err != nil {
		return 0, r, err
	}
	r.Latency, err = time.ParseDuration(latency)
	return seed, r, err
}

func (all records) write(directory string) error {
	text := []byte(recordsHeader)
	for _, seed := range all.seeds() {
		r := all[seed]
		text = fmt.Appendf(text, "%6d %13v %10.3f %7.3f %8.3f %10.3f\n",
			seed, r.Latency, r.Capacity, r.direct, r.wrapped, r.halfLoad)
	}
	if err := os.MkdirAll(directory, 0o750); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(directory, recordsFile), text, 0o600)
}

// The losses that count as a regression. Those of the goodput are shares of the capacity, and about three standard
// deviations of the difference between two runs.
const (
	goodputLossMax, halfLoadLossMax = 0.2, 0.02
	// totalLossMax limits the mean loss of n programs, after division by the square root of n.
	totalLossMax = 0.19
	// measurementsMax is how often a program must be worse before it counts as a regression.
	measurementsMax = 3
)

func (r record) isWorseThan(stored record) bool {
	return r.direct < stored.direct-goodputLossMax || r.wrapped < stored.wrapped-goodputLossMax ||
		r.halfLoad < stored.halfLoad-halfLoadLossMax
}

// confirm measures a program again while its result may be an outlier. It returns the last measurement.
func confirm(first record, isSuspect func(record) bool, measure func() record) record {
	r := first
	for count := 1; count < measurementsMax && isSuspect(r); count++ {
		r = measure()
	}
	return r
}

// total is the mean goodput of the programs that have both a measured and a stored result.
type total struct {
	programs         int
	measured, stored float64
}

func totalOf(measured, stored records) (sum total) {
	for _, seed := range measured.seeds() {
		if before, found := stored[seed]; found {
			sum.programs++
			sum.measured += measured[seed].direct + measured[seed].wrapped
			sum.stored += before.direct + before.wrapped
		}
	}
	samples := float64(max(2*sum.programs, 1))
	return total{sum.programs, sum.measured / samples, sum.stored / samples}
}

func (t total) isWorse() bool {
	return (t.stored-t.measured)*math.Sqrt(float64(t.programs)) > totalLossMax
}

func (t total) String() string {
	return fmt.Sprintf("the mean goodput of %d programs is %.3f, and was %.3f", t.programs, t.measured, t.stored)
}
