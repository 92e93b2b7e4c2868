// Package oldformat lets tests create clusters whose shards have an older log format.
package oldformat

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/datadir"
)

// WithoutSpilling is the newest format in which a durable shard refuses writes at its memory limit.
const WithoutSpilling = datadir.FormatMoves

// Directory returns a directory for cluster.Options, as an interrupted init of an older release leaves it. All shards
// of the cluster get the given format.
func Directory(t *testing.T, format uint32) string {
	t.Helper()
	directory := t.TempDir()
	identity := datadir.Identity{Format: format, Group: 1, Replica: 1, Incarnation: 1}
	copy(identity.Cluster[:], rand.Text())
	id := fmt.Appendf(nil, "%x\n", identity.Cluster)
	require.NoError(t, os.WriteFile(filepath.Join(directory, "cluster-id"), id, 0o600))
	require.NoError(t, datadir.Create(filepath.Join(directory, "shard-1-1", "data"), identity))
	return directory
}
