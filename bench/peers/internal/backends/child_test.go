//go:build e2e && unix

package backends

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExitedChildReleasesItsPipe(t *testing.T) {
	c, err := startChild([]string{"true"}, 1, filepath.Join(t.TempDir(), "log"), nil)
	require.NoError(t, err)
	<-c.exited
	require.ErrorIs(t, c.process.Stdout.Close(), os.ErrClosed)
}
