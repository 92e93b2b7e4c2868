package supervise

import (
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/viewline/viewline/internal/base/omit"
)

func TestADaemonRemainsADescendant(t *testing.T) {
	omit.Of("supervise.RuleAdoptOrphans").Apply(&family{})
	defer omit.Of().Apply(&family{})
	require.NoError(t, adoptOrphans())
	defer unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
	output, err := exec.Command("sh", "-c", "sleep 9999 >/dev/null 2>&1 & echo $!").Output()
	require.NoError(t, err)
	daemon, err := strconv.Atoi(strings.TrimSpace(string(output)))
	require.NoError(t, err)
	defer syscall.Wait4(daemon, nil, 0, nil)
	defer syscall.Kill(daemon, syscall.SIGKILL)
	isFound := slices.ContainsFunc(descendants(nil), func(p process) bool { return p.pid == daemon })
	require.Equal(t, !omit.Enabled, isFound)
}
