package model

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// Copy is the content of a backup or an export. It must be the state at its timestamp, and include every write that was
// acknowledged before Start.
type Copy struct {
	Kind       string
	Start, End time.Time // of the call that made it
	Timestamp  txn.Timestamp
	Within     clerk.Range
	Objects    []clerk.Object
	// ReadAt is the timestamp at which the objects were read from a restored cluster, or 0. Keys that have expired by
	// then are not compared.
	ReadAt txn.Timestamp
}

// AddCopy makes Check compare a copy with the model.
func (w *Workload) AddCopy(c Copy) {
	r := &record{kind: view, ts: c.Timestamp, start: c.Start, end: c.End}
	r.add(c.Kind, c.Within, "equal", func(s *state) any { return c.compare(s) })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.records = append(w.records, r)
}

// compare returns "equal", or the first differences.
func (c *Copy) compare(s *state) string {
	got := map[string]cell{}
	var differences []string
	for _, object := range c.Objects {
		_, twice := got[object.OID]
		if _, exists := s.keys[object.OID]; twice || !exists || !c.Within.Contains(object.OID) {
			differences = append(differences, fmt.Sprintf("%q is extra", object.OID))
		}
		got[object.OID] = cell{string(object.Value), object.Expires}
	}
	for _, key := range s.keysIn(c.Within) {
		want := s.keys[key]
		found, present := got[key]
		expired := want.expires != 0 && want.expires.Millis() <= c.ReadAt.Millis()
		switch {
		case !present && !expired:
			differences = append(differences, fmt.Sprintf("%q is missing", key))
		case present && (found.value != want.value || found.expires.Millis() != want.expires.Millis()):
			differences = append(differences, fmt.Sprintf("%q is %v, but should be %v", key, found, want))
		}
	}
	if len(differences) == 0 {
		return "equal"
	}
	return fmt.Sprintf("%d keys differ:\n\t\t%s", len(differences), strings.Join(page(differences, false, 5), "\n\t\t"))
}

// Read sets Objects to the keys of a cluster within the range, and returns the timestamp of its snapshot.
func (c *Copy) Read(ctx context.Context, from *clerk.Clerk) (at txn.Timestamp, err error) {
	for {
		err = from.View(ctx, func(s *clerk.Snapshot) (err error) {
			at = s.Timestamp()
			c.Objects, err = collect(s.Scan(ctx, c.Within, clerk.ScanOptions{}))
			return err
		})
		if !errors.Is(err, clerk.ErrSnapshotTooOld) {
			return at, err
		}
	}
}

// readFinalState adds a copy of all keys, so that the last writes are checked too.
func (w *Workload) readFinalState(ctx context.Context, c *clerk.Clerk) (err error) {
	for _, within := range w.ranges {
		final := Copy{Kind: "final state", Start: time.Now(), Within: within}
		if final.Timestamp, err = final.Read(ctx, c); err != nil {
			return err
		}
		final.End = time.Now()
		w.AddCopy(final)
	}
	return nil
}

func collect[T any](items iter.Seq2[T, error]) (all []T, _ error) {
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, nil
}
