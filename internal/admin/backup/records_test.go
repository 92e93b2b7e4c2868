package backup

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

const firstRecord, secondRecord = callopt.RecordPrefix + "1", callopt.RecordPrefix + "2"

func TestCopiesIncludeTheGatewaysRecords(t *testing.T) {
	forEachBackend(t, small(), func(t *testing.T, source *cluster.Cluster) {
		ctx, c, store := within(t), clustertest.Clerk(t, source), newMemoryStore()
		require.NoError(t, errors.Join(c.Put(ctx, "a", []byte("a")), c.Put(ctx, firstRecord, []byte("1"))))
		full, err := Run(ctx, c, store, Options{})
		require.NoError(t, err)
		require.Equal(t, map[string]string{"a": "a", firstRecord: "1"}, stored(t, store))

		require.NoError(t, errors.Join(c.Delete(ctx, firstRecord), c.Put(ctx, secondRecord, []byte("2"))))
		_, err = Run(ctx, c, store, Options{Incremental: true})
		require.NoError(t, err)
		require.Equal(t, map[string]string{"a": "a", secondRecord: "2"}, stored(t, store))

		var exported []string
		emit := func(object clerk.Object) error {
			exported = append(exported, object.OID)
			return nil
		}
		_, err = Export(ctx, c, clerk.Range{}, NewDirectory(tempdir.New(t)), Options{}, emit)
		require.NoError(t, err)
		require.NoError(t, c.ViewAt(ctx, full.Timestamp, func(s *clerk.Snapshot) error {
			return ExportSnapshot(ctx, s, clerk.Range{}, NewDirectory(tempdir.New(t)), SnapshotOptions{}, emit)
		}))
		require.Equal(t, []string{"a", secondRecord, "a", firstRecord}, exported)

		into := target(t, small())
		_, err = Restore(ctx, into.clerk, store, full.Timestamp, into.options())
		require.NoError(t, err)
		_, err = into.restore(t, store)
		require.NoError(t, err)
		_, err = into.clerk.GetLatest(ctx, firstRecord)
		require.ErrorIs(t, err, clerk.ErrNotFound, "a restore deletes what an earlier one has left")
		_, err = into.clerk.GetLatest(ctx, secondRecord)
		require.NoError(t, err)
	})
}

// The records lie before the other keys, so only the watch of a slow backup can report their changes.
func TestSlowBackupFollowsTheGatewaysRecords(t *testing.T) {
	forEachBackend(t, shortHistory(), func(t *testing.T, source *cluster.Cluster) {
		ctx, c, store := within(t), clustertest.Clerk(t, source), newMemoryStore()
		require.NoError(t, c.Put(ctx, firstRecord, nil))
		for i := range 12 {
			require.NoError(t, c.Put(ctx, fmt.Sprint("w", i), []byte(strings.Repeat(" ", partBytes))))
		}
		reports := 0
		replace := func(Progress) {
			reports++
			if reports == 2 {
				require.NoError(t, errors.Join(c.Delete(ctx, firstRecord), c.Put(ctx, secondRecord, nil)))
			}
		}
		_, err := Run(ctx, c, store, Options{Rate: RateMin, Progress: replace})
		require.NoError(t, err)
		keys := stored(t, store)
		require.Contains(t, keys, secondRecord)
		require.NotContains(t, keys, firstRecord)
	})
}
