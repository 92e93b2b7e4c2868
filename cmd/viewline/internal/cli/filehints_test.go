//go:build unix

package cli

import (
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
)

func TestHintsForAnUnwritableDirectory(t *testing.T) {
	self, parent := strconv.Itoa(os.Getpid()), strconv.Itoa(os.Getppid())
	owner := fmt.Sprintf("user id %d .* change their owner", os.Geteuid())
	for _, c := range []struct {
		invocation, started, path string
		cause                     error
		want                      string
	}{
		{"1f", self, "/srv/viewline", syscall.EROFS, "ReadWritePaths=.*INSTALL.md"},
		{"1f", "", "/srv/viewline", syscall.EROFS, "ReadWritePaths="},
		{"1f", self, "/home/viewline", syscall.EACCES, "ProtectHome=.*ReadWritePaths=.*INSTALL.md"},
		{"1f", self, "/root", syscall.EACCES, "ProtectHome="},
		{"1f", self, "/homework", syscall.EACCES, owner},
		{"1f", parent, "/home/viewline", syscall.EACCES, owner},
		{"", "", "/home/viewline", syscall.EACCES, owner},
		{"", "", "/srv/viewline", syscall.EROFS, "writable file system"},
	} {
		t.Setenv("INVOCATION_ID", c.invocation)
		t.Setenv("SYSTEMD_EXEC_PID", c.started)
		file := &fs.PathError{Op: "mkdir", Path: c.path, Err: c.cause}
		for want, err := range map[int]error{ExitServer: file, ExitUsage: fmt.Errorf("%w: %w", config.ErrConfig, file)} {
			code, hint := Classify(err, "viewline start")
			require.Equal(t, want, code, c)
			require.Regexp(t, c.want, hint, c)
		}
	}
}
