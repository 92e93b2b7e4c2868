//go:build e2e && linux

package archtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// fakeProgram stands for every program that a step calls. It evaluates ACTION if its arguments are TRIGGER.
const fakeProgram = `#!/bin/sh
if [ "$*" = "$TRIGGER" ]; then eval "$ACTION"; fi
`

// ciCheckout is a repository with the real scripts of CI, whose steps do nothing.
type ciCheckout struct {
	*testing.T
	directory string
}

// ciRun is the result of .ci/run.
type ciRun struct {
	steps  []string // that were started
	output string
	code   int
}

func newCICheckout(t *testing.T) ciCheckout {
	t.Parallel()
	c := ciCheckout{t, t.TempDir()}
	require.NoError(t, os.CopyFS(filepath.Join(c.directory, ".ci"), os.DirFS(filepath.Join(root(t), ".ci"))))
	// A process writes the programs: a file that this one held open during a parallel fork could not be executed.
	c.shell(`git init && mkdir bin scripts && echo 26 >.node-version
		source .ci/programs.sh && installed=("${programs[@]%:*}" go make viewline apt-get micromamba node)
		for program in scripts/{promises,release-test}.sh "${installed[@]/#/bin/}"; do
			echo '` + fakeProgram + `' >$program && chmod +x $program
		done
		echo "echo 26" >>bin/node`)
	return c
}

func (c ciCheckout) command(arguments ...string) *exec.Cmd {
	command := exec.CommandContext(c.Context(), "bash", arguments...)
	command.Dir = c.directory
	command.Env = []string{"PATH=" + c.directory + "/bin:" + os.Getenv("PATH")}
	return command
}

func (c ciCheckout) shell(script string) {
	output, err := c.command("-ec", script).CombinedOutput()
	require.NoError(c, err, "%s", output)
}

// run calls .ci/run with some environment variables, and its process ID in RUNNER. SIGINT is reset, because background
// jobs inherit it as ignored.
func (c ciCheckout) run(arguments string, variables ...string) (result ciRun) {
	command := c.command("-c", "RUNNER=$$ exec env --default-signal=INT bash .ci/run "+arguments)
	command.Env = append(command.Env, variables...)
	output, err := command.CombinedOutput()
	require.NotNil(c, command.ProcessState, err)
	result.output = string(output)
	result.code = command.ProcessState.ExitCode()
	for _, match := range regexp.MustCompile(`(?m)^== ([\w-]+): `).FindAllStringSubmatch(result.output, -1) {
		result.steps = append(result.steps, match[1])
	}
	return result
}

func TestCIStopsAfterAFailureUnlessItIsComplete(t *testing.T) {
	c := newCICheckout(t)
	passed := c.run("")
	require.Zero(t, passed.code, passed.output)
	require.Regexp(t, `(?s)== lint: .*== test: go test \./\.\.\.\n`, passed.output)

	failed := c.run("", "TRIGGER=fmt CHECK=1", "ACTION=echo unformatted; exit 3")
	require.Equal(t, 1, failed.code)
	require.Contains(t, failed.output, "unformatted")
	require.NotContains(t, failed.steps, "lint")

	all := c.run("all", "TRIGGER=test -C packaging .", "ACTION=exit 3") // the first of a step's commands
	require.Equal(t, 1, all.code)
	require.Regexp(t, `(?s)== summary.*\narchive [\d s]+FAILED.*\nchaos [\d s]+passed`, all.output)
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(all.steps))), len(all.steps), "no step runs twice")
	require.NotContains(t, all.steps, "test", "all-tests includes it")
}

func TestCIRunsTheNamedSteps(t *testing.T) {
	c := newCICheckout(t)
	require.Equal(t, []string{"install", "build", "race"}, c.run("race race").steps)

	unknown := c.run("test tset")
	require.Equal(t, 2, unknown.code)
	require.Empty(t, unknown.steps)
	require.Contains(t, unknown.output, "unknown step 'tset'")
}

// A step of one lane waits until a step of the other has written to a pipe.
func TestCIRunsItsLanesSideBySide(t *testing.T) {
	c := newCICheckout(t)
	c.shell(`mkfifo pipe
		echo 'case $1 in race) echo >pipe ;; e2e) timeout 120 cat pipe ;; esac' >>bin/make`)
	result := c.run("e2e race")
	require.Zero(t, result.code, result.output)
}

func TestStepsOfCIDoNotIgnoreSIGINT(t *testing.T) {
	result := newCICheckout(t).run("e2e", "TRIGGER=e2e", `ACTION=trap 'exit 0' INT; kill -INT $$; exit 3`)
	require.Zero(t, result.code, result.output)
}

func TestAnInterruptionOfCIEndsItsSteps(t *testing.T) {
	c := newCICheckout(t)
	result := c.run("e2e chaos", "TRIGGER=e2e",
		`ACTION=trap 'touch ended; exit 0' TERM; kill -INT $RUNNER; for _ in $(seq 1200); do sleep 0.1; done`)
	require.Equal(t, 130, result.code, result.output)
	require.NotContains(t, result.steps, "chaos")
	c.shell("timeout 120 sh -c 'until [ -e ended ]; do sleep 0.1; done'")
}

func TestCIReportsASkippedStep(t *testing.T) {
	skipped := newCICheckout(t).run("browser", "TRIGGER=browser", "ACTION=exit 77")
	require.Zero(t, skipped.code)
	require.Regexp(t, `\nbrowser [\d s]+SKIPPED`, skipped.output)
}

func TestCIHidesTheRepositoryOfAGitHookFromItsSteps(t *testing.T) {
	c := newCICheckout(t)
	result := c.run("python", "GIT_DIR="+c.directory+"/.git", "TRIGGER=python", `ACTION=test -z "$GIT_DIR"`)
	require.Zero(t, result.code, result.output)
}
