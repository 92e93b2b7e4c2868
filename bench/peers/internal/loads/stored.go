package loads

import (
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// pairKey identifies a pair within a comparison.
type pairKey struct {
	Row   string `json:"row"`
	Round int    `json:"round"`
}

func keyOf(s runner.Step[benchload.Row]) pairKey { return pairKey{s.Setting.Name, s.Round} }

// record is a line of the --results file.
type record struct {
	pairKey
	// Terms are the programs and settings that all pairs of a file share.
	Terms string    `json:"terms"`
	At    time.Time `json:"at"`
	Pair  pair      `json:"pair"`
}

// storedRuns are the runs of the --results file. The zero value stores nothing.
type storedRuns struct {
	file    *runner.File
	terms   string
	records map[pairKey]*record
}

// openStored opens the file at path, unless path is empty, and moves r.Began back to its first run.
func openStored(path, viewline string, r *results) (*storedRuns, error) {
	if path == "" {
		return &storedRuns{}, nil
	}
	program, err := runner.Fingerprint(viewline)
	if err != nil {
		return nil, err
	}
	s := &storedRuns{records: map[pairKey]*record{}}
	s.terms = fmt.Sprintf("pairs of viewline %s and %s, %d cores, %d clients, warm-up %v, duration %v, all members %t",
		program, r.Peer, r.Cores, r.Clients, r.WarmUp, r.Duration, r.ToAll)
	s.file, err = runner.OpenRecords(path, func(stored *record) error {
		if stored.Terms != s.terms {
			return fmt.Errorf("measured with %q, not %q: use another file", stored.Terms, s.terms)
		}
		s.records[stored.pairKey] = stored
		if stored.At.Before(r.Began) {
			r.Began = stored.At
		}
		return nil
	})
	return s, err
}

func (s *storedRuns) close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}
