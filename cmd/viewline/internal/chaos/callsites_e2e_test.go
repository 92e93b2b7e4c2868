//go:build e2e && linux && amd64

package chaos

import (
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/blocker"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// loadProgram returns the program of -binary, or builds one.
func loadProgram(t *testing.T) (binary string, program *blocker.Program) {
	if binary = *binaryFlag; binary == "" {
		binary = filepath.Join(t.TempDir(), "viewline")
		output, err := exec.CommandContext(t.Context(), "go", "build", "-o", binary, "../..").CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
	program, err := blocker.Load(binary)
	require.NoError(t, err)
	return binary, program
}

// TestCommitsResumeAfterABlockedCall is the short form of TestBlockedCalls, without its limits on time.
func TestCommitsResumeAfterABlockedCall(t *testing.T) {
	binary, program := loadProgram(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			c := startBlockable(t, binary, program, backend, patient)
			testutil.Eventually(t, "a call on a shard's log is blocked", func() bool {
				var kind callKind
				c.record(activityNamed(busy), func(call blocker.Call) {
					if matches, _ := filepath.Match("shard-*/data/segment-*", call.File); matches {
						kind = kindOf(call)
					}
				})
				return c.block(blockedCase{busy, kind}) != nil
			})
			later := time.Now().Add(timersTime) // for the commits that were in flight
			testutil.Eventually(t, "commits resume", func() bool { return c.monitor.CommittedSince(later) })
			c.unblock()
		})
	}
}

var (
	systemFunctions = regexp.MustCompile(`^(os|syscall|golang.org/x/sys/unix)\.|` +
		`^path/filepath\.(Walk|Glob|glob|Eval)|` +
		`^go.etcd.io/bbolt\.(Open|\(\*DB\)\.(Update|Batch|Sync|Close)|\(\*Tx\)\.Commit)$`)
	harmlessFunctions = regexp.MustCompile(`(?i)env|errno|error|signal|getpid|rlimit|rusage|hostname|fileStat|dirent`)
)

// TestBlockedCallsReachEverySite fails if the activities miss a function that calls the system, or a kind of file that
// a node has. testdata/unreached.txt has the exceptions.
func TestBlockedCallsReachEverySite(t *testing.T) {
	testutil.SkipUnlessLong(t, "call-sites")
	binary, program := loadProgram(t)
	var mu sync.Mutex
	reached := map[string]bool{} // by function and by kind of file
	note := func(name string, called bool) {
		mu.Lock()
		defer mu.Unlock()
		name = closureSuffix.ReplaceAllString(strings.TrimPrefix(name, module), "")
		name = strings.NewReplacer("(*", "", ")", "").Replace(name) // a method may be inlined into its pointer's
		reached[name] = reached[name] || called
	}
	for _, function := range program.Callers(module, func(callee string) bool {
		return systemFunctions.MatchString(callee) && !harmlessFunctions.MatchString(callee)
	}) {
		note(function, false)
	}
	require.NotEmpty(t, reached)
	var backends sync.WaitGroup
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		backends.Go(func() {
			t.Run(backend, func(t *testing.T) {
				startBlockable(t, binary, program, backend, patient).recordAll(note)
			})
		})
	}
	backends.Wait()
	excepted := readExceptions(t)
	maps.DeleteFunc(reached, func(name string, called bool) bool { return called || excepted.MatchString(name) })
	require.Zero(t, len(reached), "add an activity that reaches these, or an exception:\n%s",
		strings.Join(slices.Sorted(maps.Keys(reached)), "\n"))
}

// recordAll runs all activities. It notes the functions and files of each call, and the files that exist.
func (c *blockableCluster) recordAll(note func(name string, called bool)) {
	for _, a := range activities() {
		began := time.Now()
		c.record(a, func(call blocker.Call) {
			for _, name := range append(call.Stack, "file "+kindOf(call).File) {
				note(name, true)
			}
		})
		c.t.Logf("%s took %s", a.name, seconds(time.Since(began)))
		_ = fs.WalkDir(os.DirFS(c.victim.Directory), ".", func(path string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() { // files may vanish
				note("file "+kindOf(blocker.Call{File: path}).File, false)
			}
			return nil
		})
	}
}

func readExceptions(t *testing.T) *regexp.Regexp {
	text, err := os.ReadFile(filepath.Join("testdata", "unreached.txt"))
	require.NoError(t, err)
	isComment := func(line string) bool { return line == "" || line[0] == '#' }
	patterns := slices.DeleteFunc(strings.Split(string(text), "\n"), isComment)
	return regexp.MustCompile("^(" + strings.Join(patterns, "|") + ")")
}
