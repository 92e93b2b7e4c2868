package testutil

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// UnpackRelease extracts some paths of the latest release from git into a new temporary directory, and returns the
// directory. It needs a clone with its history.
func UnpackRelease(t testing.TB, paths ...string) string {
	t.Helper()
	root := runGit(t, "rev-parse", "--show-toplevel")
	script, err := os.ReadFile(filepath.Join(root, "scripts", "promises.sh"))
	require.NoError(t, err)
	latest := regexp.MustCompile(`(?m)^latest=(\w+)`).FindSubmatch(script)
	require.NotNil(t, latest, "promises.sh names no release")
	archive := filepath.Join(t.TempDir(), "release.tar.gz")
	runGit(t, append([]string{"-C", root, "archive", "--output", archive, string(latest[1])}, paths...)...)
	return Unpack(t, archive)
}

func runGit(t testing.TB, arguments ...string) string {
	t.Helper()
	output, err := exec.CommandContext(t.Context(), "git", arguments...).CombinedOutput()
	require.NoError(t, err, "%s", output)
	return strings.TrimSpace(string(output))
}
