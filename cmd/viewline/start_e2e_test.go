//go:build e2e && unix

package main

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/verify/machines"
)

// startedStore is a process of viewline start, and what it has printed.
type startedStore struct {
	machines.Machine
	Cluster, Node, Console string
	AdminIdentity          string `json:"admin_identity"` // only from the node that founds a cluster
	Created                bool
}

// newStore returns a store that is not started yet. The end of the test kills it.
func newStore(t testing.TB, listen string, flags ...string) *startedStore {
	binary, err := os.Executable()
	require.NoError(t, err)
	s := &startedStore{Machine: machines.Machine{
		Binary: binary, Address: listen, Flags: append([]string{"-o", "json"}, flags...),
		Log: os.Stderr, Options: proc.Options{Pipes: true},
	}}
	t.Cleanup(func() { s.Kill() })
	return s
}

// startStore runs viewline start in the working directory, and returns when it is ready.
func startStore(t testing.TB, listen string, flags ...string) *startedStore {
	t.Helper()
	s := newStore(t, listen, flags...)
	require.NoError(t, s.Start())
	s.awaitReady(t)
	return s
}

// awaitReady reads what the store prints when it is ready. That includes its actual Address.
func (s *startedStore) awaitReady(t testing.TB) {
	t.Helper()
	began := time.Now()
	require.NoError(t, json.NewDecoder(s.Process.Stdout).Decode(s))
	t.Logf("ready after %v", time.Since(began)) // TestOpenReopensAtAnyAddress checks the limit, in virtual time
}

func (s *startedStore) run(t testing.TB, arguments ...string) string {
	t.Helper()
	got := execute(t, "", append(arguments, "--coordinators", s.Address)...)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	return got.out
}

func TestStartKeepsItsDataAcrossKills(t *testing.T) {
	t.Chdir(t.TempDir())
	first := startStore(t, "127.0.0.1:0")
	require.True(t, first.Created)
	first.run(t, "put", "greeting", "hello")

	got := execute(t, "", "start", "--listen", first.Address)
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "another process is running this store")

	store := first
	for _, listen := range []string{first.Address, "localhost:0", "127.0.0.1:0"} {
		require.NoError(t, store.Process.Signal(syscall.SIGKILL)) // and does not wait for its end
		store = startStore(t, listen)
		require.False(t, store.Created)
		require.Equal(t, first.Cluster, store.Cluster)
		require.Contains(t, store.run(t, "get", "greeting"), "hello")
		require.Contains(t, store.run(t, "status"), store.Address)
	}
	require.NoError(t, store.Process.Signal(syscall.SIGTERM))
	require.NoError(t, store.Process.Wait())

	occupied, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer occupied.Close()
	got = execute(t, "", "start", "--listen", occupied.Addr().String())
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "pass another address with --listen")
	require.Equal(t, cli.ExitRefused, execute(t, "", "start", "--dir", "other", "--listen", occupied.Addr().String()).code)
	require.NoDirExists(t, "other")
	got = execute(t, "", "start", "--listen", "127.0.0.1:0", "--admin", occupied.Addr().String())
	require.Contains(t, got.err, "pass another address with --admin")
	require.Contains(t, startStore(t, "127.0.0.1:0").run(t, "get", "greeting"), "hello")
}

func TestStartForRestore(t *testing.T) {
	location := t.TempDir()
	t.Chdir(t.TempDir())
	old := startStore(t, "127.0.0.1:0")
	old.run(t, "put", "greeting", "hello")
	old.run(t, "backup", location)

	t.Chdir(t.TempDir())
	store := startStore(t, "127.0.0.1:0", "--for-restore")
	store.run(t, "restore", location)
	require.NoError(t, store.Process.Signal(syscall.SIGKILL))
	got := execute(t, "", "start", "--listen", "127.0.0.1:0", "--for-restore")
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "already contains a store")
	require.Contains(t, startStore(t, "127.0.0.1:0").run(t, "get", "greeting"), "hello")
}

func TestStartSurvivesAKillAtAnyTime(t *testing.T) {
	for after := time.Duration(0); after < 200*time.Millisecond; after += 20 * time.Millisecond {
		t.Chdir(t.TempDir())
		for range 2 { // while it creates the store, and while it moves to another port
			killed := newStore(t, "127.0.0.1:0")
			require.NoError(t, killed.Start())
			time.Sleep(after)
			require.NoError(t, killed.Process.Signal(syscall.SIGKILL))
			require.Error(t, killed.Process.Wait())
		}
		store := startStore(t, "127.0.0.1:0")
		store.run(t, "put", "k", "v")
		require.NoError(t, store.Process.Signal(syscall.SIGKILL))
	}
}

func TestStartInAnUnwritableDirectory(t *testing.T) {
	directory := t.TempDir()
	binary, err := os.Executable()
	require.NoError(t, err)
	program, err := os.ReadFile(binary) // copied to where every user may run it
	require.NoError(t, err)
	binary = filepath.Join(directory, "viewline")
	require.NoError(t, os.WriteFile(binary, program, 0o755))
	data := filepath.Join(directory, "data")
	require.NoError(t, os.Mkdir(data, 0o555))
	require.NoError(t, os.Chmod(filepath.Dir(directory), 0o755))
	for _, path := range []string{data, filepath.Join(data, "new")} {
		command := exec.CommandContext(t.Context(), binary, "start", "--dir", path, "--listen", "127.0.0.1:0")
		if os.Getuid() == 0 { // root may write anywhere
			command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		}
		out, _ := command.CombinedOutput()
		require.Contains(t, string(out), "permission denied")
		require.Contains(t, string(out), "run the command as the user who owns these files")
		require.Equal(t, cli.ExitServer, command.ProcessState.ExitCode())
	}
}
