//go:build e2e

package namespaces

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

// killedVariable makes this test binary run as the process that is killed.
const killedVariable = "NAMESPACES_TEST_KILLED"

// The process that created a network is killed. All its hosts disappear with it, including one that was added
// later.
func TestNamespacesDisappearWithTheirProcess(t *testing.T) {
	if os.Getenv(killedVariable) != "" {
		makeAndWait(t)
		return
	}
	open(t)
	command := exec.Command(os.Args[0], "-test.run=^TestNamespacesDisappearWithTheirProcess$")
	command.Env = append(os.Environ(), killedVariable+"=1")
	stdout, err := command.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, command.Start())
	lines := bufio.NewScanner(stdout)
	var hosts []string
	for len(hosts) < 2 && lines.Scan() {
		hosts = append(hosts, lines.Text())
	}
	require.Len(t, hosts, 2)
	for _, host := range hosts {
		require.True(t, inUse(host), host)
	}
	require.NoError(t, command.Process.Kill())
	require.Error(t, command.Wait())
	for _, host := range hosts {
		testutil.Within(t, func() bool { return !inUse(host) }, testTimeout, 20*time.Millisecond, host)
	}
}

// makeAndWait creates hosts, each with a process that ends together with this one, and prints their namespaces.
func makeAndWait(t *testing.T) {
	n, err := Open()
	require.NoError(t, err)
	for range 2 {
		h, err := n.Add()
		require.NoError(t, err)
		command := exec.Command("sleep", "600")
		command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
		var name string
		require.NoError(t, h.Do(func() (err error) {
			if name, err = os.Readlink("/proc/thread-self/ns/net"); err != nil {
				return err
			}
			return command.Start()
		}))
		fmt.Println(name)
	}
	time.Sleep(time.Hour) // without cgo, the runtime would end an empty select as a deadlock
}

// inUse reports whether a namespace contains a process.
func inUse(name string) bool {
	links, _ := filepath.Glob("/proc/[0-9]*/ns/net")
	for _, link := range links {
		if there, err := os.Readlink(link); err == nil && there == name {
			return true
		}
	}
	return false
}
