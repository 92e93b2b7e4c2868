package server

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestUnreadableNodeFileIsRetried(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, c := f.foundWithData()
		require.NoError(f, f.stop(1))
		path := filepath.Join(f.directory(1), "shard-1-1", config.NodeFile)
		require.NoError(f, os.Rename(path, path+".aside"))
		require.NoError(f, syscall.Mknod(path, syscall.S_IFSOCK|0o600, 0)) // opening it fails with ENXIO
		f.start(1, all...)
		time.Sleep(5 * time.Second)
		require.NoError(f, os.Rename(path+".aside", path))
		f.settle(c)
		require.EqualValues(f, 1, f.shardStatus(1).Replica)
	})
}
