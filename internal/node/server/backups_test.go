package server

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestMergeBackupTimes(t *testing.T) {
	const now = 100
	for name, c := range map[string]struct{ own, other, want backupTimes }{
		"a new node":           {backupTimes{}, backupTimes{10, 20}, backupTimes{10, 20}},
		"a silent member":      {backupTimes{10, 20}, backupTimes{}, backupTimes{10, 20}},
		"a missed report":      {backupTimes{15, 20}, backupTimes{10, 30}, backupTimes{10, 30}},
		"an outdated member":   {backupTimes{10, 30}, backupTimes{15, 20}, backupTimes{10, 30}},
		"a clock is far ahead": {backupTimes{0, 20}, backupTimes{900, 900}, backupTimes{now, 20}},
	} {
		require.Equal(t, c.want, c.own.merge(c.other, now), name)
	}
}

func TestBackupTimesSurviveRestartsAndLostDisks(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		runFleet(t, backend, func(f *fleet) {
			f.adjust = func(options *NodeOptions) { options.backupMaxAge = time.Hour }
			all := f.found(3)
			c := f.manager(all...)
			f.settle(c)
			want := f.nodes[1].node.backups.current()
			require.NotZero(f, want.expectedSince)
			requireKept := func() {
				f.Helper()
				f.settle(c)
				time.Sleep(1100 * time.Millisecond) // until the next poll
				for _, i := range all {
					require.Equal(f, want, f.nodes[i].node.backups.current(), "node %d", i)
				}
			}
			report := func(cluster string) error {
				group := operator.Group{Cluster: cluster}
				for _, address := range f.addresses(all...) {
					group.Members = append(group.Members, operator.Member{Address: address})
				}
				return operator.ReportBackup(f.ctx, group, DialThrough(f.network, "")...)
			}
			require.ErrorContains(f, report(strings.Repeat("01", 16)), "this is cluster")
			requireKept()

			f.kill(3) // it misses the report
			want.lastSuccess = uint64(time.Now().Unix())
			require.NoError(f, report(f.nodes[1].Cluster))
			f.killAll(1, 2)
			time.Sleep(time.Minute)
			f.startAll(all...)
			requireKept()

			for _, i := range all {
				f.wipe(i)
				f.start(i, all...)
				requireKept()
			}
		})
	}
}
