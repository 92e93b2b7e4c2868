package threads

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const childArgument = "rest"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == childArgument {
		RaiseTimerSlack()
		report()
		return
	}
	os.Exit(m.Run())
}

// report prints the process ID, the arguments, whether reexecVariable is still set, the process name, and the slack of
// each thread.
func report() {
	_, left := os.LookupEnv(reexecVariable)
	name, _ := os.ReadFile("/proc/self/comm")
	fmt.Println(os.Getpid(), os.Args[1:], left, strings.TrimSpace(string(name)))
	threads, _ := filepath.Glob("/proc/self/task/*")
	for _, thread := range threads {
		slack, _ := os.ReadFile("/proc/" + filepath.Base(thread) + "/timerslack_ns")
		fmt.Println(strings.TrimSpace(string(slack)))
	}
}

// All threads of the re-executed process have the slack, and it is re-executed only once.
func TestRaiseTimerSlack(t *testing.T) {
	command := exec.Command(os.Args[0], childArgument, "a b")
	output, err := command.Output()
	require.NoError(t, err)
	lines := strings.Split(strings.TrimSpace(string(output)), "\n")
	require.Equal(t, fmt.Sprint(command.Process.Pid, " [rest a b] false ", filepath.Base(os.Args[0])), lines[0])
	require.Greater(t, len(lines), 1)
	for _, slack := range lines[1:] {
		require.Equal(t, fmt.Sprint(slackNanos), slack)
	}
}
