package operator

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestReportBackupToAnOlderRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group := Group{Members: []Member{{Address: serve(t)}}}
		require.NoError(t, ReportBackup(t.Context(), group, onNetwork...))

		group.Members = append(group.Members, Member{Address: "127.0.0.1:1"})
		require.ErrorContains(t, ReportBackup(t.Context(), group, onNetwork...), "127.0.0.1:1:")
	})
}
