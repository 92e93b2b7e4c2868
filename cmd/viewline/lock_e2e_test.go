//go:build e2e && linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// scripts runs shell scripts in one directory. In them, $V is the command, which connects to a fleet.
type scripts struct {
	*fleet
	directory string
}

func (s scripts) begin(text string) *proc.Process {
	binary, err := os.Executable()
	require.NoError(s, err)
	command := exec.Command("sh", "-c", text)
	command.Dir, command.Stderr = s.directory, s.Output()
	command.WaitDelay = 30 * time.Second // a process that a failed test leaves behind must not block its cleanup
	command.Env = append(os.Environ(), "V="+binary, "VIEWLINE_TIMEOUT="+testutil.Timeout.String(),
		"VIEWLINE_COORDINATORS="+strings.Join(s.Coordinators(), ","))
	child, err := proc.Start(command, proc.Options{})
	require.NoError(s, err)
	s.Cleanup(func() { require.NoError(s, child.Close()) })
	return child
}

func (s scripts) requireExit(code int, child *proc.Process) {
	s.Helper()
	testutil.Eventually(s, "the script exits", func() bool { return !child.Running() })
	if code == 0 {
		require.NoError(s, child.Wait())
		return
	}
	var exit *exec.ExitError
	require.ErrorAs(s, child.Wait(), &exit)
	require.Equal(s, code, exit.ExitCode())
}

// await returns the content of a file, once that has a whole line.
func (s scripts) await(name string) string {
	s.Helper()
	var content []byte
	testutil.Eventually(s, name+" is written", func() bool {
		content, _ = os.ReadFile(filepath.Join(s.directory, name))
		return strings.HasSuffix(string(content), "\n")
	})
	return string(content)
}

func TestLockRunsACommand(t *testing.T) {
	s := scripts{newFleet(t, "vr"), t.TempDir()}
	s.requireExit(42, s.begin(`echo input | $V lock job -- sh -c 'cat; echo $VIEWLINE_LOCK_TOKEN >first; exit 42' >out`))
	require.Equal(t, "input\n", s.await("out"))
	s.requireExit(128+int(syscall.SIGKILL), s.begin(`$V lock job --wait 0 -- sh -c 'kill -9 $$'`))

	// An interrupt keeps the lease until the command has finished.
	holder := s.begin(`exec $V lock job --ttl 1h -- sh -c '
		trap "echo >interrupted" INT; echo $VIEWLINE_LOCK_TOKEN >second
		until [ -e finish ]; do sleep 0.05; done; exit 7'`)
	require.Greater(t, s.await("second"), s.await("first"))
	require.NoError(t, holder.Signal(syscall.SIGINT))
	s.await("interrupted")
	s.requireExit(cli.ExitCondition, s.begin(`$V lock job --wait 100ms -- touch unwanted`))
	require.NoFileExists(t, filepath.Join(s.directory, "unwanted"))
	s.requireExit(0, s.begin(`touch finish`))
	s.requireExit(7, holder)

	// A hangup does not leave the command without its lease. A second interrupt kills it.
	holder = s.begin(`exec $V lock job --ttl 1h -- sh -c '
		trap "echo >hung-up" HUP; trap "" TERM; echo >third; while true; do sleep 0.05; done'`)
	s.await("third")
	require.NoError(t, holder.Signal(syscall.SIGHUP))
	s.await("hung-up")
	require.NoError(t, holder.Signal(syscall.SIGTERM))
	s.requireExit(128+int(syscall.SIGKILL), holder)

	// After a loss, no process of the command is left to keep the pipe open, although they ignore SIGTERM.
	holder = s.begin(`{ $V lock job --wait 0 --ttl 5s -- sh -c 'trap "" TERM; sleep 9999 & echo >running; wait'
		echo $? >code; } | cat`)
	s.await("running")
	s.run("delete", "job")
	s.requireExit(0, holder)
	require.Equal(t, fmt.Sprintln(cli.ExitCondition), s.await("code"))
}

func TestLockLetsTheChildrenOfACommandFinish(t *testing.T) {
	s := scripts{newFleet(t, "vr"), t.TempDir()}
	// The worker needs the command, whose ID is its argument, to be gone.
	t.Setenv("WORKER", `finish() { while kill -0 $1 2>/dev/null; do sleep 0.05; done; sleep 0.1; echo >$2; exit; }
		trap 'finish $1 stopped' TERM; echo >started
		[ -n "$2" ] && finish $1 $2; while true; do sleep 0.05; done`)
	s.requireExit(0, s.begin(`$V lock job -- sh -c 'sh -c "$WORKER" sh $$ finished &'`))
	require.FileExists(t, filepath.Join(s.directory, "finished"))

	s.requireExit(0, s.begin(`rm started`))
	holder := s.begin(`exec $V lock job -- sh -c 'sh -c "$WORKER" sh $$; true'`)
	s.await("started")
	require.NoError(t, syscall.Kill(holder.Pid(), syscall.SIGTERM))
	s.requireExit(128+int(syscall.SIGTERM), holder)
	require.FileExists(t, filepath.Join(s.directory, "stopped"))

	// A daemon keeps the lease. If lock ends it, the command's success does not count.
	holder = s.begin(`exec $V lock job -- sh -c 'setsid sleep 9999 &' 2>messages`)
	require.Contains(t, s.await("messages"), "waiting for the processes")
	s.requireExit(cli.ExitCondition, s.begin(`$V lock job --wait 0 -- true`))
	require.NoError(t, holder.Signal(syscall.SIGTERM))
	s.requireExit(128+int(syscall.SIGTERM), holder)
}

// The command leaves a daemon that ignores signals. The next holder fails if that still runs.
func TestNoDescendantOutlivesALock(t *testing.T) {
	f := newFleet(t, "vr")
	t.Setenv("DAEMON", `trap "" HUP INT TERM; echo $$ >daemon; exec sleep 9999`)
	for name, end := range map[string]string{
		"SIGKILL":               `kill -9 $FRONT`,
		"SIGKILL of the group":  `kill -9 -$FRONT`,
		"SIGKILL of the keeper": `kill -9 $(cat keeper)`,
		"SIGABRT":               `kill -ABRT $FRONT`,
		"two interrupts":        `kill -TERM $FRONT; kill -HUP $FRONT`,
		"a deleted key":         `$V delete job; while kill -0 $FRONT; do sleep 0.05; done`,
	} {
		t.Log(name)
		s := scripts{f, t.TempDir()}
		holder := s.begin(`exec $V lock job -- sh -c 'echo $PPID >keeper; (setsid sh -c "$DAEMON" &); sleep 9999'`)
		t.Setenv("FRONT", fmt.Sprint(holder.Pid()))
		s.await("daemon")
		s.requireExit(0, s.begin(end+`
			$V lock job -- sh -c '! grep -s "^State:.[^Z]" /proc/$(cat daemon)/status'`))
		require.Error(t, holder.Wait(), name)
	}
}

func TestLockChangesNothingForItsCommand(t *testing.T) {
	s := scripts{newFleet(t, "vr"), t.TempDir()}
	s.requireExit(0, s.begin(`echo 'echo "$1" >&3' >plain; chmod +x plain; $V lock job -- ./plain "a b" 3>out`))
	require.Equal(t, "a b\n", s.await("out"), "a script without #! runs, and inherits descriptors")

	// The command is a part of the job, which keeps its lease while it is stopped.
	holder := s.begin(`exec $V lock job --ttl 1h -- sh -c 'trap "echo >interrupts" INT
		cut -d " " -f 5 /proc/$$/stat >group; echo $PPID >keeper; while true; do sleep 0.05; done'`)
	require.Equal(t, fmt.Sprintln(holder.Pid()), s.await("group"))
	s.await("keeper")
	s.requireExit(0, s.begin(`k=$(cat keeper); until [ $(cut -d " " -f 6 /proc/$k/stat) = $k ]; do sleep 0.05; done`))
	require.NoError(t, holder.Suspend(t.Context()))
	s.requireExit(0, s.begin(`grep -q "^State:.[^T]" /proc/$(cat keeper)/status`))
	require.NoError(t, holder.Resume())
	require.NoError(t, syscall.Kill(holder.Pid(), syscall.SIGINT))
	s.await("interrupts")
	require.NoError(t, holder.Signal(syscall.SIGKILL))
	s.requireExit(0, s.begin(`$V lock job -- true`))
}

func TestLockRefusesToWaitForEver(t *testing.T) {
	s := scripts{newFleet(t, "vr"), t.TempDir()}
	s.requireExit(cli.ExitRefused, s.begin(`$V put config x; $V lock config --wait 0 -- true`))
	s.requireExit(0, s.begin(`$V lock a -- $V lock b -- true`))
	s.requireExit(cli.ExitCondition, s.begin(`$V lock a -- $V lock b -- $V lock a -- true 2>messages`))
	require.Contains(t, s.await("messages"), "an enclosing viewline lock")
}

func TestLockReportsALossAfterTheLastRenewal(t *testing.T) {
	s := scripts{newFleet(t, "vr"), t.TempDir()}
	s.requireExit(cli.ExitCondition, s.begin(`$V lock job --ttl 1h -- $V delete job`))
}

func TestLockPassesItsKeyInAFormatThatTheCommandReads(t *testing.T) {
	s := scripts{newFleet(t, "vr"), t.TempDir()}
	s.requireExit(0, s.begin(`$V lock --key-format text '("job",1)' -- sh -c '
		$V put done yes --if-key "$VIEWLINE_LOCK_KEY" --if-value "$VIEWLINE_LOCK_VALUE"'`))
}

// Each write of a counter also adds to a tally, which cannot lose an increment.
const (
	incrementByValue = `n=$($V get plain) && printf 'put plain %d\nadd plain-tally 1\n' $((n + 1)) |
		$V txn --if-key plain --if-value $n 2>/dev/null`
	// The argument is a fault, which happens between the read and the write.
	incrementUnderLock = `n=$($V get locked) && eval "$1" && printf 'put locked %d\nadd locked-tally 1\n' $((n + 1)) |
		$V txn --if-key "$VIEWLINE_LOCK_KEY" --if-value "$VIEWLINE_LOCK_VALUE"`
	// pauseHolder waits until another holder has written the counter.
	pauseHolder = `kill -STOP $PPID; trap 'echo $? >paused; kill -CONT $PPID' EXIT
		while [ "$($V get locked)" = $n ]; do sleep 0.1; done`
)

func TestShellLoopsLoseNoIncrement(t *testing.T) {
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) { testShellLoopsLoseNoIncrement(t, backend) })
	}
}

func testShellLoopsLoseNoIncrement(t *testing.T, backend string) {
	s := scripts{newFleet(t, backend), t.TempDir()}
	s.grow(3)
	s.run("put", "plain", "0")
	s.run("put", "locked", "0")
	t.Setenv("INCREMENT", incrementUnderLock)
	t.Setenv("PAUSE", pauseHolder)
	const lock = `$V lock counter --ttl 3s -- sh -c "$INCREMENT" sh `
	var loops []*proc.Process
	for range testutil.Size(3, 8) {
		for _, increment := range []string{incrementByValue, lock + "true"} {
			loops = append(loops, s.begin(`until [ -e stop ]; do `+increment+`; sleep 0.2; done`))
		}
	}
	faults := s.begin(`until [ -e killed ]; do ` + lock + `'touch killed; kill -9 $PPID'; done
		until [ -e paused ]; do ` + lock + `"$PAUSE" || true; done`)
	for _, node := range s.List() {
		require.NoError(t, node.Kill())
		for _, counter := range []string{"plain", "locked"} {
			before := s.run("get", counter)
			testutil.Eventually(t, counter+" advances", func() bool { return s.run("get", counter) != before })
		}
		s.start(node)
		s.settle(node)
	}
	s.requireExit(0, faults)
	require.Equal(t, fmt.Sprintln(cli.ExitCondition), s.await("paused"), "the paused holder's write is fenced")
	s.requireExit(0, s.begin(`touch stop`))
	for _, loop := range loops {
		s.requireExit(0, loop)
	}
	require.Equal(t, s.run("get", "plain-tally"), s.run("get", "plain"))
	require.Equal(t, s.run("get", "locked-tally"), s.run("get", "locked"))
}

// Each signal arrives in another part of the start. The command would run for longer than the test waits.
func TestLockLosesNoEarlySignal(t *testing.T) {
	s := scripts{newFleet(t, "vr"), t.TempDir()}
	for i := range 12 {
		holder := s.begin(fmt.Sprintf(`echo >begun-%d; exec $V lock job-%d -- sleep 9999`, i, i))
		s.await(fmt.Sprint("begun-", i))
		time.Sleep(time.Duration(i*i) * 2 * time.Millisecond)
		require.NoError(t, holder.SignalGroup(syscall.SIGTERM))
		testutil.Eventually(t, "the lock ends", func() bool { return !holder.Running() })
		var exit *exec.ExitError
		require.ErrorAs(t, holder.Wait(), &exit)
		require.Contains(t, []int{-1, cli.ExitInterrupted, 128 + int(syscall.SIGTERM)}, exit.ExitCode())
	}
}
