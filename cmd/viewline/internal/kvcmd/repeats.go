package kvcmd

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/viewline/viewline/cmd/viewline/internal/sorter"
	"github.com/viewline/viewline/internal/base/text/keytext"
)

// repeatsMemoryMax limits the memory of a repeatFinder. Further keys go to a temporary file.
const repeatsMemoryMax = 8 << 20

// repeatFinder finds the keys that have several records in a file. The caller must close keys.
type repeatFinder struct {
	keys *sorter.Sorter // each with its line
	err  error          // ends the search, but not the import
}

func newRepeatFinder(memoryMax int) *repeatFinder { return &repeatFinder{keys: sorter.New(memoryMax)} }

func (f *repeatFinder) add(key string, line int) {
	if f.err == nil {
		f.err = f.keys.Add(key, strconv.AppendInt(nil, int64(line), 10))
	}
}

// count returns the number of records that a later one has replaced, and a warning about them, or "".
func (f *repeatFinder) count() (replaced int64, warning string) {
	var previous sorter.Record
	var example string
	records := f.keys.Read()
	for record, found := records.Peek(); found && f.err == nil; record, found = records.Peek() {
		if record.Key == previous.Key {
			replaced++
		}
		if record.Key == previous.Key && example == "" {
			example = fmt.Sprintf("%s is on lines %s and %s", keytext.Quote(record.Key), previous.Value, record.Value)
		}
		previous = record
		records.Skip()
	}
	switch err := cmp.Or(f.err, records.Err()); {
	case err != nil:
		return 0, fmt.Sprintf("cannot tell whether keys are repeated: %v", err)
	case replaced == 0:
		return 0, ""
	default:
		return replaced, fmt.Sprintf("keys are repeated, and only the last record of each counts; records replaced: %d; "+
			"for example, %s", replaced, example)
	}
}
