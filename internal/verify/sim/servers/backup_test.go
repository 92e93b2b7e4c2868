package servers_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// TestBackupsUnderFaults: backups that outlast their snapshots, beside atomic operations, restore to the state at their timestamps.
func TestBackupsUnderFaults(t *testing.T) {
	testutil.SkipUnlessFull(t)
	forEachBackend(t, search.First(), 2, func(t *testing.T, w *world) {
		w.tune = func(o *shardserver.Options) {
			o.ThresholdLag, o.VersionHorizonLag, o.PageBytesMax = 5*time.Second, 20*time.Second, 16<<10
		}
		w.start()
		t.Cleanup(w.close)
		c, ctx, store, h := w.client(t), t.Context(), backup.NewDirectory(t.TempDir()), newHistory()
		for i := range 400 {
			require.NoError(t, c.Put(ctx, fmt.Sprint(i), make([]byte, 8<<10)))
		}
		all := func(into map[string]string) func(*clerk.Snapshot) error {
			return func(s *clerk.Snapshot) error {
				for object, err := range s.Scan(ctx, clerk.Range{}, clerk.ScanOptions{}) {
					if err != nil {
						return err
					}
					into[object.OID] = fmt.Sprint(hash(object.Value), object.Expires.Millis())
				}
				return nil
			}
		}
		running, stop := context.WithCancel(ctx)
		var others sync.WaitGroup
		others.Go(func() {
			for running.Err() == nil {
				injectFaults(ctx, t, w, h, 8*time.Second)
			}
		})
		others.Go(func() {
			for some := func() string { return fmt.Sprint(w.below(500)) }; running.Err() == nil; time.Sleep(200 * time.Millisecond) {
				_ = c.Update(ctx, func(tx *clerk.Txn) error {
					return errors.Join(tx.Append(some(), []byte("x")), tx.Delete(some()), tx.SetIfAbsentFor(some(), make([]byte, 8<<10), time.Hour))
				})
			}
		})
		states := map[txn.Timestamp]map[string]string{}
		for i, pause := range []time.Duration{0, 2 * time.Second, 30 * time.Second} { // the last one is beyond the history
			time.Sleep(pause)
			began := time.Now()
			if done, err := backup.Run(ctx, c, store, backup.Options{Incremental: i > 0, Rate: backup.RateMin}); assert.NoError(t, err) {
				state := map[string]string{}
				if err = c.ViewAt(ctx, done.Timestamp, all(state)); err == nil {
					states[done.Timestamp] = state
				}
				t.Logf("backup %d: %v, %d keys; reading its state: %v", i, time.Since(began), done.Objects, err)
			}
		}
		stop()
		others.Wait()
		require.NotEmpty(t, states)
		for at, want := range states {
			_, err := backup.Restore(ctx, c, store, at, backup.RestoreOptions{})
			got := map[string]string{}
			require.NoError(t, errors.Join(err, c.View(ctx, all(got))))
			require.Equal(t, want, got)
		}
		t.Log(len(states), "restored;", h.counts)
	})
}
