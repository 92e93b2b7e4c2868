package register

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/pathtest"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/register/internal/core"
)

func TestStorageStaysInItsDirectory(t *testing.T) {
	for _, change := range pathtest.Changes() {
		t.Run(string(change), func(t *testing.T) {
			path := pathtest.New(t)
			require.NoError(t, Create(path.Name, 1, []replication.ReplicaID{1}))
			s, err := openStorage(path.Name, func(core.State) error { return nil })
			require.NoError(t, err)
			require.NoError(t, s.write([]core.Write{{Key: "k"}})) // close must record a new generation
			path.Divert(change)
			require.NoError(t, s.close())
		})
	}
}
