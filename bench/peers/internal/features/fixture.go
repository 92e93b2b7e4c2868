package features

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"os"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/bench/peers/internal/side"
)

// fixture names the data with which a row starts. The row's size is their amount, unless there are none.
type fixture string

const (
	empty     fixture = "empty"
	keys      fixture = "keys"
	inputFile fixture = "input" // keys that are only in in.csv
	people    fixture = "people"
	noPeople  fixture = "no-people" // an empty table
	items     fixture = "items"     // of a queue
	wideTree  fixture = "wide"      // one directory
	mixedTree fixture = "mixed"     // an eighth of the nodes may have children
	deepTrees fixture = "deep"      // chains

	// These are embedded stores. The last two have limitedMemory.
	embeddedKeys  fixture = "embedded"
	embeddedEmpty fixture = "embedded-empty"
	spilledKeys   fixture = "spilled"
	spilledEmpty  fixture = "spilled-empty"
)

const (
	// The servers use dataDirectory, which is a copy of fixtureDirectory. Other files of a run have names like out*.
	dataDirectory, fixtureDirectory = "data", "fixture"

	// copyInput is the argument of psql that loads in.csv.
	copyInput = `-c '\copy t from in.csv csv header'`

	// concurrency is the number of goroutines that load a fixture, take from a queue, or keep a cluster busy.
	concurrency = 16
)

// contents describes a fixture. PostgreSQL has it in the table t.
type contents struct {
	columns string             // of t
	record  func(i int) string // a line of in.csv
	write   work               // into viewline or Badger; nil leaves all systems without the records
}

func (s *system) contents() contents {
	c := contents{
		columns: "(key text primary key, value text)",
		record:  func(i int) string { return s.data.key(i) + "," + string(s.data.value(i)) },
	}
	switch s.row.fixture {
	case empty, embeddedEmpty, spilledEmpty:
		return contents{}
	case keys, embeddedKeys, spilledKeys:
		c.write = putInBatches
	case inputFile:
	case items:
		c.write = addItems
	case people:
		return contents{peopleColumns, s.data.personRecord, insertPeople}
	case noPeople:
		return contents{columns: peopleColumns}
	case wideTree, mixedTree, deepTrees:
		return s.treeContents()
	}
	return c
}

// loadFixture writes the row's fixture, unless an earlier pair has.
func (s *system) loadFixture(ctx context.Context) (err error) {
	if _, err := os.Stat(fixtureDirectory); err == nil {
		return nil
	}
	if s.access, err = createAccess(); err != nil {
		return err
	}
	if err := os.Mkdir(dataDirectory, 0o700); err != nil {
		return err
	}
	if err := s.start(ctx); err != nil {
		return err
	}
	if err := s.write(ctx, s.contents()); err != nil {
		return fmt.Errorf("writing the fixture: %w", err)
	}
	if s.store != nil {
		if err := s.store.Close(); err != nil {
			return err
		}
	}
	s.stopServers(syscall.SIGINT)
	return os.Rename(dataDirectory, fixtureDirectory)
}

func (s *system) write(ctx context.Context, c contents) error {
	if c.record != nil {
		file := bytes.NewBufferString("key,value\n")
		for i := range s.Size {
			fmt.Fprintln(file, c.record(i))
		}
		if err := os.WriteFile("in.csv", file.Bytes(), 0o600); err != nil {
			return err
		}
	}
	isPostgres := s.spec.Name == side.Postgres
	if isPostgres {
		if _, err := s.pool.Exec(ctx, "create table t "+c.columns); err != nil {
			return err
		}
	}
	switch {
	case c.write == nil:
		return nil
	case isPostgres:
		return s.run(ctx, psql+copyInput+" -c 'vacuum analyze'")
	}
	if err := s.connect(ctx); err != nil {
		return err
	}
	return c.write(ctx, s)
}

// concurrently calls do for the numbers below n, in several goroutines.
func concurrently(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	for first := range concurrency {
		group.Go(func() error {
			for i := first; i < n; i += concurrency {
				if err := do(ctx, i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// count exhausts a sequence.
func count[T any](sequence iter.Seq2[T, error]) (n int, _ error) {
	for _, err := range sequence {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// expectAll fails unless an operation has found the whole fixture.
func (s *system) expectAll(found int) error {
	if found != s.Size {
		return fmt.Errorf("found %d items instead of %d", found, s.Size)
	}
	return nil
}
