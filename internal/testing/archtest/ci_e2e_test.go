//go:build e2e && linux

package archtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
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
	c.shell(`git init && mkdir -p bin scripts txn/history && echo /bin/ >.gitignore
		source .ci/programs.sh && installed=("${programs[@]%:*}")
		for program in scripts/promises.sh bin/{go,make,viewline,apt-get,micromamba} "${installed[@]/#/bin/}"; do
			echo '` + fakeProgram + `' >$program && chmod +x $program
		done
		touch README.md txn/history/{apply,apply_test}.go && git add .`)
	return c
}

func (c ciCheckout) command(arguments ...string) *exec.Cmd {
	command := exec.CommandContext(c.Context(), "bash", arguments...)
	command.Dir = c.directory
	command.Env = []string{"PATH=" + c.directory + "/bin:" + os.Getenv("PATH")}
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // limits the signal of an interruption
	return command
}

func (c ciCheckout) shell(script string) {
	output, err := c.command("-ec", script).CombinedOutput()
	require.NoError(c, err, "%s", output)
}

// run calls .ci/run with some environment variables. SIGINT is reset, because background jobs inherit it as ignored.
func (c ciCheckout) run(arguments string, variables ...string) (result ciRun) {
	command := c.command("-c", "exec env --default-signal=INT bash .ci/run "+arguments)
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

func TestFirstLevelOfCIStopsAtAFailure(t *testing.T) {
	c := newCICheckout(t)
	passed := c.run("")
	require.Zero(t, passed.code, passed.output)
	require.Regexp(t, `(?s)== lint: .*== test: go test \./\.\.\.\n`, passed.output)

	failed := c.run("", "TRIGGER=fmt CHECK=1", "ACTION=exit 3")
	require.Equal(t, 1, failed.code)
	require.Equal(t, []string{"format"}, failed.steps)

	all := c.run("all")
	require.Contains(t, all.steps, "format", "a failure cancels an earlier pass")
	require.NotContains(t, all.steps, "test")
	require.Contains(t, c.run("test").steps, "test")

	unknown := c.run("test tset")
	require.Equal(t, 2, unknown.code)
	require.Empty(t, unknown.steps)
	require.Contains(t, unknown.output, "unknown step 'tset'")
}

func TestCIReportsEveryFailure(t *testing.T) {
	c := newCICheckout(t)
	failed := c.run("all", "TRIGGER=--silent build", "ACTION=exit 3") // the first of a step's two commands
	require.Equal(t, 1, failed.code)
	require.Regexp(t, `(?s)== summary.*\nchaos +\d+ s  FAILED.*\ndemo +\d+ s  FAILED.*\nrace +\d+ s  passed`,
		failed.output)
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(failed.steps))), len(failed.steps), "no retries")

	second := c.run("all")
	require.Zero(t, second.code, second.output)
	require.Subset(t, second.steps, []string{"chaos", "demo"})
	require.Regexp(t, `\nrace +\d+ s  passed earlier`, second.output)
}

func TestCIContinuesAfterAnInterruption(t *testing.T) {
	for _, signal := range []string{"INT", "KILL"} {
		t.Run(signal, func(t *testing.T) {
			c := newCICheckout(t)
			interrupted := c.run("all", "TRIGGER=demo", "ACTION=trap 'exit 0' INT; kill -"+signal+" 0")
			require.NotZero(t, interrupted.code)
			require.NotContains(t, interrupted.steps, "race")

			resumed := c.run("all")
			require.Zero(t, resumed.code, resumed.output)
			require.Equal(t, "demo", resumed.steps[0])
			require.Contains(t, resumed.steps, "race")
		})
	}
}

func TestCIRepeatsAStepWhoseInputsHaveChanged(t *testing.T) {
	c := newCICheckout(t)
	all := c.run("all").steps
	c.shell("touch txn/history/apply.go bin/ignored")
	require.Empty(t, c.run("all").steps)

	c.shell("echo >>README.md")
	repeated := c.run("all").steps
	require.Subset(t, repeated, []string{"test", "e2e", "python"})
	require.NotContains(t, repeated, "chaos")

	c.shell("echo >>txn/history/apply_test.go")
	repeated = c.run("all").steps
	require.Subset(t, repeated, []string{"format", "lint", "test", "mutants", "full", "race"})
	require.NotContains(t, repeated, "chaos")

	withGo := slices.DeleteFunc(slices.Clone(all), func(step string) bool {
		return step == "install" || step == "lint-python" || step == "lint-workflows"
	})
	for _, change := range []string{"echo >>apply.go", "touch 'new file.go'", "rm apply.go"} {
		c.shell("cd txn/history && " + change)
		require.Equal(t, withGo, c.run("all").steps, change)
	}
	require.Equal(t, all, c.run("all", "TRIGGER=version", "ACTION=echo go2").steps)
}

func TestCIRecordsNoStepDuringWhichItsInputsChanged(t *testing.T) {
	c := newCICheckout(t)
	c.run("demo", "TRIGGER=demo", "ACTION=touch new.go")
	c.shell("rm new.go")
	require.Contains(t, c.run("all").steps, "demo")
}

func TestCIReportsASkippedStep(t *testing.T) {
	skipped := newCICheckout(t).run("browser", "TRIGGER=browser", "ACTION=exit 77")
	require.Zero(t, skipped.code)
	require.Regexp(t, `\nbrowser +\d+ s  SKIPPED`, skipped.output)
}

func TestCIHidesTheRepositoryOfAGitHookFromItsSteps(t *testing.T) {
	c := newCICheckout(t)
	result := c.run("python", "GIT_DIR="+c.directory+"/.git", "TRIGGER=python", `ACTION=test -z "$GIT_DIR"`)
	require.Zero(t, result.code, result.output)
}

// Git would list no inputs in a copy that it ignores.
func TestCIRefusesAnUntrackedCopy(t *testing.T) {
	c := newCICheckout(t)
	c.shell("git rm -r --cached . && echo '*' >.gitignore")
	result := c.run("all")
	require.Equal(t, 2, result.code)
	require.Contains(t, result.output, "run CI in a clone")
}
