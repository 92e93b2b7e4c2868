package certs

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Handshakes and statuses need the identity. Opening a FIFO blocks like a read of a hung disk.
func TestAHungReloadKeepsTheIdentityAvailable(t *testing.T) {
	directory := issue(t, newAuthority(t, ours), Names{User: "ann"})
	source, path := open(t, directory), filepath.Join(directory, KeyFile)
	first := source.Identity()
	require.NoError(t, os.Remove(path))
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	source.checkedAt = time.Time{}
	require.Same(t, first, source.Identity())
	require.Same(t, first, source.Identity())

	reloaded := source.reloaded
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	<-reloaded
}

func TestReloadFollowsALinkButNotTheWorkingDirectory(t *testing.T) {
	authority := newAuthority(t, ours)
	link := filepath.Join(t.TempDir(), "identity")
	require.NoError(t, os.Symlink(issue(t, authority, Names{User: "ann"}), link))
	t.Chdir(filepath.Dir(link))
	source := open(t, "identity")
	first := source.current
	t.Chdir(t.TempDir())
	require.NoError(t, os.Remove(link))
	require.NoError(t, os.Symlink(issue(t, authority, Names{User: "ann"}), link))
	source.reloaded = make(chan struct{})
	source.reload()
	require.NotSame(t, first, source.current)
}
