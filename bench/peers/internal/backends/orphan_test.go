//go:build e2e

package backends

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

// beParent starts a group under load, prints its process ids, and blocks.
func beParent() {
	ctx := context.Background()
	g, err := startGroup(ctx, testRig().groupOf("vr/wal"))
	if err == nil {
		err = g.load(ctx, loadRequest{Proposers: 4, ValueBytes: 128})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	pids := make([]int, len(g.children))
	for i, c := range g.children {
		pids[i] = c.process.Pid()
	}
	_ = json.NewEncoder(os.Stdout).Encode(pids)
	select {}
}

// TestNoOrphans: the replicas of a parent that is killed end by themselves.
func TestNoOrphans(t *testing.T) {
	t.Parallel()
	binary, err := os.Executable()
	require.NoError(t, err)
	parent := exec.Command(binary, parentArgument)
	parent.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	parent.Stderr = os.Stderr
	out, err := parent.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, parent.Start())
	line, err := bufio.NewReader(out).ReadBytes('\n')
	require.NoError(t, err)
	var pids []int
	require.NoError(t, json.Unmarshal(line, &pids))
	require.Len(t, pids, 3)
	require.NoError(t, parent.Process.Kill())
	require.Error(t, parent.Wait())
	for _, pid := range pids {
		testutil.Within(t, func() bool { return gone(pid) }, 30*time.Second, 10*time.Millisecond)
	}
}

// gone reports whether the process does not exist, or is a zombie.
func gone(pid int) bool {
	if syscall.Kill(pid, 0) != nil {
		return true
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return os.IsNotExist(err)
	}
	var number int
	var name, state string
	_, err = fmt.Sscanf(string(text), "%d %s %s", &number, &name, &state)
	return err == nil && state == "Z"
}

// Serve returns when its input is closed, in any state.
func TestServeEndsWithItsParent(t *testing.T) {
	for _, said := range []string{"", `{"number":1,"verb":"listen","body":{}}`, `{"number":`} {
		in, parent := io.Pipe()
		ended := make(chan error, 1)
		go func() { ended <- serve(in, io.Discard, registry()) }()
		_, err := io.WriteString(parent, said)
		require.NoError(t, err)
		require.NoError(t, parent.Close())
		require.ErrorIs(t, <-ended, ErrParent)
	}
}

// An invalid request gets an error response, and later requests still work.
func TestServeRejectsInvalidRequests(t *testing.T) {
	in, parent := io.Pipe()
	answers, out := io.Pipe()
	ended := make(chan error, 1)
	go func() { ended <- serve(in, out, registry()) }()
	decoder := json.NewDecoder(answers)
	ask := func(line string) (answer response) {
		_, err := io.WriteString(parent, line)
		require.NoError(t, err)
		require.NoError(t, decoder.Decode(&answer))
		return answer
	}
	for line, says := range map[string]string{
		`{"number":1,"verb":"dance"}`:           "unknown request",
		`{"number":1,"verb":"meter"}`:           "before open",
		`{"number":1,"verb":"load","body":{}}`:  "before open",
		`{"number":1,"verb":"open","body":{}}`:  "before listen",
		`{"number":1,"verb":"listen","body":7}`: "cannot unmarshal",
	} {
		answer := ask(line)
		require.EqualValues(t, 1, answer.Number)
		require.Contains(t, answer.Error, says, line)
	}
	require.Empty(t, ask(`{"number":2,"verb":"listen","body":{}}`).Error)
	require.Contains(t, ask(`{"number":3,"verb":"open","body":{"backend":"paxos"}}`).Error, "unknown backend")
	require.Empty(t, ask(`{"number":4,"verb":"end"}`).Error)
	require.NoError(t, <-ended)
}
