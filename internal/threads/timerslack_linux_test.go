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

const restingArgument = "rest"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == restingArgument {
		Rest()
		report()
		return
	}
	os.Exit(m.Run())
}

// report prints the process id, the arguments, what Rest has left in the environment, the name by which tools find the process,
// and the slack of each thread.
func report() {
	_, left := os.LookupEnv(restedVariable)
	name, _ := os.ReadFile("/proc/self/comm")
	fmt.Println(os.Getpid(), os.Args[1:], left, strings.TrimSpace(string(name)))
	threads, _ := filepath.Glob("/proc/self/task/*")
	for _, thread := range threads {
		slack, _ := os.ReadFile("/proc/" + filepath.Base(thread) + "/timerslack_ns")
		fmt.Println(strings.TrimSpace(string(slack)))
	}
}

// All threads of the new process have the slack, and it begins anew only once.
func TestRest(t *testing.T) {
	command := exec.Command(os.Args[0], restingArgument, "a b")
	output, err := command.Output()
	require.NoError(t, err)
	lines := strings.Split(strings.TrimSpace(string(output)), "\n")
	require.Equal(t, fmt.Sprint(command.Process.Pid, " [rest a b] false ", filepath.Base(os.Args[0])), lines[0])
	require.Greater(t, len(lines), 1)
	for _, slack := range lines[1:] {
		require.Equal(t, fmt.Sprint(slackNanos), slack)
	}
}
