//go:build e2e

package bench_test

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/namespaces"
)

// The environment of TestClientsInNamespaces. The last two make the test binary a client.
const (
	binaryVariable  = "VIEWLINE_TEST_BINARY"
	clusterVariable = "BENCH_TEST_CLUSTER"
	offsetVariable  = "BENCH_TEST_OFFSET"
)

// A node and three client processes with different clocks each have their own network namespace.
func TestClientsInNamespaces(t *testing.T) {
	binary := os.Getenv(binaryVariable)
	if binary == "" {
		t.Skip("run `make long ONLY=bench-clients`")
	}
	if offset := os.Getenv(offsetVariable); offset != "" {
		runOffsetClient(t, offset)
		return
	}
	self, err := os.Executable()
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	network, err := namespaces.Open()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, network.Close()) })
	server, err := network.Add()
	require.NoError(t, err)
	address := server.Address() + ":7001" // the namespace is private, so the port is free
	startIn(t, server, binary, "start", "--dir", "node", "--listen", address, "--shards", "2", "--insecure")
	viewline := func(arguments ...string) (output string, code int) {
		arguments = append(arguments, "--coordinators", address, "--insecure")
		command := exec.CommandContext(t.Context(), binary, arguments...)
		var text []byte
		_ = network.Do(func() (err error) { // the exit code describes the error
			text, err = command.CombinedOutput()
			return err
		})
		return string(text), command.ProcessState.ExitCode()
	}
	expect := func(code int, text string, arguments ...string) {
		output, got := viewline(append([]string{"bench"}, arguments...)...)
		t.Logf("bench %v\n%s", arguments, output)
		require.Equal(t, code, got)
		require.Contains(t, output, text)
	}
	testutil.Eventually(t, "the node serves", func() bool { _, code := viewline("scan", "bench/"); return code == 0 })
	expect(0, "loaded", "load", "shop", "--kind", "tpcc", "--warehouses", "2", "--keys", "2000")

	var clients []*exec.Cmd
	var files []string
	for _, offset := range clockOffsets() {
		host, err := network.Add()
		require.NoError(t, err)
		t.Setenv(clusterVariable, address)
		t.Setenv(offsetVariable, offset.String())
		clients = append(clients, startIn(t, host, self, "-test.run=^"+t.Name()+"$"))
		files = append(files, historyName(offset))
	}
	for _, client := range clients {
		require.NoError(t, client.Wait())
	}
	expect(0, bench.Serializable, "merge", files[0], files[1], files[2], "--report", "report.html")
	require.FileExists(t, "report.html")
	expect(8, "is missing", "merge", files[0], files[1])
	require.NoError(t, os.Truncate(files[2], 5000))
	expect(8, "is truncated", "merge", files[0], files[1], files[2])
	expect(0, "deleted", "unload", "shop")
}

func historyName(offset time.Duration) string { return "offset" + offset.String() }

// startIn starts a process that ends with the test.
func startIn(t *testing.T, host *namespaces.Host, program string, arguments ...string) *exec.Cmd {
	t.Helper()
	command := exec.CommandContext(t.Context(), program, arguments...)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, host.Do(command.Start))
	t.Cleanup(func() { _ = command.Wait() })
	return command
}

func runOffsetClient(t *testing.T, text string) {
	offset, err := time.ParseDuration(text)
	require.NoError(t, err)
	file, err := os.Create(historyName(offset))
	require.NoError(t, err)
	options := smallTPCC(2)
	options.Prefix, options.Keys, options.Clients = "bench/shop", 2000, len(clockOffsets())
	target := bench.OffsetTarget(clerk.Options{Coordinators: []string{os.Getenv(clusterVariable)}}, offset)
	require.NoError(t, bench.RunClient(t.Context(), target, options, file))
	require.NoError(t, file.Close())
}
