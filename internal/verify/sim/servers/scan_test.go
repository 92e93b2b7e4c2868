package servers_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/shardserver"
)

// scans runs clerks that insert and delete keys on two shards, often with an old timestamp, while others scan them. It
// returns the number of scans and the first anomaly.
func scans(t *testing.T, w *world, omitted omit.Set) (scanned int, wrong error) {
	w.tune = func(o *shardserver.Options) { omitted.Apply(o) }
	w.start()
	defer w.close()
	h := newHistory()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	name := func() string { return string(rune('a'+w.below(6))) + string(rune('a'+w.below(6))) }
	var callers sync.WaitGroup
	loop := func(do func() error) {
		callers.Go(func() {
			for began := time.Now(); time.Since(began) < time.Second; {
				require.NoError(t, do())
			}
		})
	}
	var clerks []*clerk.Clerk
	for n := range 4 {
		c := w.clerk(t, fmt.Sprint("clerk", n), h.record)
		clerks = append(clerks, c)
		loop(func() error {
			return c.Update(ctx, func(tx *clerk.Txn) error {
				_, err := tx.GetMulti(ctx, "y"+name())
				time.Sleep(w.between(0, 20*time.Millisecond)) // it has its timestamp already
				return errors.Join(err, tx.Put(name(), []byte("x")), tx.Delete(name()))
			})
		})
		loop(func() error {
			return c.View(ctx, func(s *clerk.Snapshot) error {
				return drain(s.Scan(ctx, clerk.Range{From: name(), To: "x"}, clerk.ScanOptions{Reverse: w.below(2) == 0, Limit: w.below(8)}))
			})
		})
		loop(func() error {
			time.Sleep(w.between(0, 20*time.Millisecond))
			return c.Update(ctx, func(tx *clerk.Txn) error {
				first := name()
				err := drain(tx.Scan(ctx, clerk.Range{From: first, To: first[:1] + "~"}, clerk.ScanOptions{Reverse: w.below(2) == 0, Limit: w.below(3)}))
				if err != nil || w.below(3) == 0 { // then it only reads
					return err
				}
				return errors.Join(tx.Delete(name()), tx.Put(name(), []byte("x")), drain(tx.Scan(ctx, clerk.Prefix(name()), clerk.ScanOptions{})))
			})
		})
	}
	callers.Wait()
	for _, c := range clerks {
		require.NoError(t, c.Close())
	}
	return h.Counts().Views, check.Serializable(h.History())
}

// drain consumes a scan.
func drain(scan iter.Seq2[clerk.Object, error]) error {
	for _, err := range scan {
		if err != nil {
			return err
		}
	}
	return nil
}

func TestScansAreSerializable(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for seed := range testutil.Size[uint64](1, 3) {
		t.Run(fmt.Sprint("seed", seed+1), func(t *testing.T) {
			forEachBackend(t, seed+1, 2, func(t *testing.T, w *world) {
				scanned, wrong := scans(t, w, "")
				require.Greater(t, scanned, 100)
				require.NoError(t, wrong)
			})
		})
	}
}

// Scans are not serializable if one of the rules for ranges is disabled.
func TestScansMissRules(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for name, rule := range map[string]omit.Set{
		"RuleWritersOfRange":     omit.Of("history.RuleWritersOfRange"),
		"RuleRangeReadTimestamp": omit.Of("history.RuleRangeReadTimestamp"),
		"RuleRangeFingerprint":   omit.Of("history.RuleRangeFingerprint"),
	} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			for seed := uint64(1); ; seed++ {
				scanned, wrong := scans(t, newWorld(t, seed, 2), rule)
				t.Logf("seed %d, %d scans: %v", seed, scanned, wrong)
				require.Greater(t, scanned, 100)
				if wrong != nil {
					return
				}
				require.Less(t, seed, uint64(10), "no seed fails without the rule")
			}
		})
	}
}
