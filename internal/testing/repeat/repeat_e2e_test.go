//go:build e2e

package main

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const header = "package p\nimport \"testing\"\n"

// repository is a git repository with a Go module.
type repository struct {
	*testing.T
	root string
}

func newRepository(t *testing.T) repository {
	r := repository{t, t.TempDir()}
	r.git("init")
	r.write("go.mod", "module example\n")
	return r
}

func (r repository) git(arguments ...string) {
	identity := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"}
	_, err := output(r.Context(), r.root, "git", append(identity, arguments...)...)
	require.NoError(r, err)
}

func (r repository) write(file, text string) {
	require.NoError(r, os.MkdirAll(filepath.Dir(filepath.Join(r.root, file)), 0o700))
	require.NoError(r, os.WriteFile(filepath.Join(r.root, file), []byte(text), 0o600))
}

func (r repository) commit(date string) {
	r.Setenv("GIT_COMMITTER_DATE", date)
	r.git("add", ".")
	r.git("commit", "-m", date)
}

func TestOnlyNewAndChangedTestsAreSelected(t *testing.T) {
	r := newRepository(t)
	r.commit("2020-01-01T00:00:00Z")
	r.write("p/a_test.go", header+"func TestKept(*testing.T) {}\nfunc TestChanged(*testing.T) {}\n")
	r.write("p/b_test.go", header+"func TestMoved(*testing.T) {}\nfunc TestDeleted(*testing.T) {}\n")
	r.write("p/e_test.go", header+"func TestWrapper(t *testing.T) { testBody(t) }\nfunc testBody(*testing.T) {}\n")
	r.commit("2020-01-02T00:00:00Z")
	r.write("p/a_test.go", header+"func TestKept(*testing.T) {}\nfunc TestChanged(t *testing.T) { t.Log() }\n")
	r.git("rm", "p/b_test.go")
	r.write("p/c_test.go", header+"func TestMoved(*testing.T) {}\nfunc TestMain(*testing.M) {}\nfunc Testify() {}\n")
	r.write("p/d_test.go", "//go:build e2e\n\n"+header+"func TestEndToEnd(*testing.T) {}\n")
	r.write("p/e_test.go", header+"func TestWrapper(t *testing.T) { testBody(t) }\nfunc testBody(t *testing.T) {}\n")
	r.commit("2020-01-05T00:00:00Z")
	r.write("q/with space_test.go", header+"func TestUntracked(*testing.T) {}\n")

	untracked := &test{directory: "q", name: "TestUntracked"}
	for base, want := range map[string][]*test{
		"":     {untracked, {directory: "p", name: "TestChanged"}, {directory: "p", name: "TestWrapper"}},
		"HEAD": {untracked},
	} {
		tests, err := changedTests(t.Context(), r.root, base)
		require.NoError(t, err)
		require.Equal(t, want, tests)
	}
	_, err := changedTests(t.Context(), r.root, "missing")
	require.ErrorContains(t, err, "name a commit")
}

func TestFlakyTestIsFound(t *testing.T) {
	r := newRepository(t)
	r.write("p/a_test.go", header+`import "time"
var runs int
func TestSteady(*testing.T) {}
func TestFlaky(t *testing.T) { if runs++; runs == 50 { t.Fatal("bad luck") } }
func TestHanging(*testing.T) { if runs++; runs == 2 { time.Sleep(time.Hour) } }
func TestEndless(*testing.T) { time.Sleep(time.Hour) }
`)
	run := func(name string, budget, margin time.Duration) (runs int, err error) {
		ctx, cancel := context.WithTimeout(t.Context(), budget)
		defer cancel()
		one := &test{directory: "p", name: name}
		err = repeat(ctx, r.root, []*test{one}, margin)
		return one.runs, err
	}
	runs, err := run("TestSteady", time.Hour, time.Hour)
	require.NoError(t, err)
	require.Equal(t, runsMax, runs)

	_, err = run("TestFlaky", time.Hour, time.Hour)
	require.ErrorContains(t, err, "bad luck")
	require.ErrorContains(t, err, "go test -C p -run '^TestFlaky$' -count 200")

	_, err = run("TestHanging", time.Hour, time.Second)
	require.ErrorContains(t, err, "test timed out")

	runs, err = run("TestEndless", 2*time.Second, time.Hour)
	require.NoError(t, err, "the end of the budget is no failure")
	require.Zero(t, runs)
}
