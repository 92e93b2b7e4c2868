package servers_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// A view can last almost as long as the shards keep versions, under concurrent writes.
func TestViewLastsUntilVersionHorizon(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for keeps, duration := range map[time.Duration]time.Duration{0: 115 * time.Second, 3 * time.Minute: 175 * time.Second} {
		withRaftInFull(t, 2, func(t *testing.T, w *world) {
			w.tune = func(o *shardserver.Options) { o.VersionHorizonLag = keeps }
			w.start()
			defer w.close()
			c := w.clerk(t, "reader")
			defer func() { require.NoError(t, c.Close()) }()
			oids := []string{keyOn(c, 1, "a"), keyOn(c, 2, "b")}
			_, err := put(t, c, 30*time.Second, oids...)
			require.NoError(t, err)
			view := func(duration time.Duration) error {
				return c.View(t.Context(), func(s *clerk.Snapshot) error {
					ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
					defer cancel()
					_, err := s.Get(ctx, oids[0])
					require.NoError(t, err)
					for began := time.Now(); time.Since(began) < duration; time.Sleep(5 * time.Second) {
						require.NoError(t, c.Put(ctx, oids[1], []byte("later")))
					}
					_, err = s.Get(ctx, oids[1])
					return err
				})
			}
			require.NoError(t, view(duration))
			require.ErrorIs(t, view(duration+10*time.Second), clerk.ErrSnapshotTooOld)
		})
	}
}

// A view of the past repeatedly sees the state at its timestamp, until the shards collect it.
func TestAViewOfThePast(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		c := w.clerk(t, "reader")
		defer func() { require.NoError(t, c.Close()) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		oids := []string{keyOn(c, 1, "a"), keyOn(c, 2, "b")}
		write := func(value string) txn.Timestamp {
			written, err := clerk.Do(ctx, c, func(tx *clerk.Txn) (*clerk.Txn, error) {
				return tx, errors.Join(tx.Put(oids[0], []byte(value)), tx.Put(oids[1], []byte(value)))
			})
			require.NoError(t, err)
			return written.Timestamp()
		}
		read := func(at txn.Timestamp) (found []string, err error) {
			err = c.ViewAt(ctx, at, func(s *clerk.Snapshot) error {
				values, err := s.GetMulti(ctx, oids...)
				for _, value := range values {
					found = append(found, string(value.Bytes))
				}
				return err
			})
			return found, err
		}
		first := write("first")
		second := write("second")
		for range 10 {
			for at, want := range map[txn.Timestamp]string{first - 1: "", first: "first", second - 1: "first", second: "second"} {
				found, err := read(at)
				require.NoError(t, err)
				require.Equal(t, []string{want, want}, found)
			}
			write("later")
			time.Sleep(10 * time.Second)
		}
		time.Sleep(time.Minute)
		_, err := read(second)
		require.ErrorIs(t, err, clerk.ErrSnapshotTooOld)
		require.ErrorContains(t, err, "the limit is 120000")
	})
}
