package backup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// The export outlasts the history, and keys change on both sides of its position and outside its range.
func TestExportOutlastsTheHistory(t *testing.T) {
	clustertest.Run(t, cluster.Options{
		Shards: 1, Replicas: 1, Coordinators: 1, Tuning: cluster.Tuning{VersionHorizonLag: 8 * time.Second, ThresholdLag: time.Second},
	}, testExportOutlastsTheHistory)
}

func testExportOutlastsTheHistory(t *testing.T, source *cluster.Cluster) {
	c := clustertest.Clerk(t, source)
	for i := range 14 {
		require.NoError(t, c.Put(within(t), fmt.Sprintf("in/%02d", i), []byte(strings.Repeat("v", partBytes))))
	}
	first, err := timestamp(within(t), c)
	require.NoError(t, err)
	round := 0
	change := func(Progress) {
		round++
		require.NoError(t, c.Update(within(t), func(tx *clerk.Txn) error {
			return errors.Join(tx.Add("in/!", 1), tx.Add("in/~", -1), tx.Add("before", 1), tx.Add("later", 1), tx.Delete("in/00"),
				tx.PutFor(fmt.Sprintf("in/!%d", round), nil, 3*time.Second))
		}))
	}
	got := map[string]string{}
	describe := func(o clerk.Object) string { return fmt.Sprintf("%.10s %d %d", o.Value, len(o.Value), o.Expires) }
	at, err := Export(within(t), c, clerk.Prefix("in/"), NewDirectory(tempdir.New(t)), Options{Rate: 2 * RateMin, Progress: change}, func(o clerk.Object) error {
		require.NotContains(t, got, o.OID)
		got[o.OID] = describe(o)
		return nil
	})
	require.NoError(t, err)
	scan := func(s *clerk.Snapshot) error {
		want := map[string]string{}
		for object, err := range s.Scan(within(t), clerk.Prefix("in/"), clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			want[object.OID] = describe(object)
		}
		require.Equal(t, want, got)
		return nil
	}
	require.NoError(t, c.ViewAt(within(t), at, scan))
	require.ErrorIs(t, c.ViewAt(within(t), first, scan), clerk.ErrSnapshotTooOld)
	require.NotContains(t, got, "in/00")
}
