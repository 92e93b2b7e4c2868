//go:build e2e && linux

package deployment

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	backend  = flag.String("backend", "vr", "replication backend")
	previous = flag.String("previous", "", "directory with dist and contrib of the previous release")
	current  = flag.String("current", "", "directory with dist and contrib of this tree")
	seed     = flag.Uint64("seed", 0, "seed for the order of the procedures; 0 draws one")
	dnsTTL   = flag.Int("dns-ttl", 5, "seconds for which the DNS of Kubernetes caches after the upgrade; 30 is usual")
)

const (
	commandTimeout = 8 * time.Minute
	awaitTimeout   = 3 * time.Minute
)

// operator follows the manual in a shell.
type operator struct {
	*testing.T // of the current procedure
	engine     string
	random     *rand.Rand
	directory  string
	// functions precede every script, and define vl. diagnosis is a script that runs after a failure.
	functions, diagnosis string

	manual []block
	used   map[block]bool
	load   load
}

// procedure runs under load, and must leave the cluster healthy.
type procedure struct {
	name      string
	tolerates disruption
	run       func()
}

func newOperator(t *testing.T, engine string, pages ...string) *operator {
	if os.Getenv("VIEWLINE_LAB") == "" {
		t.Skip("it needs an engine of its own: run make long ONLY=containers")
	}
	drawn := cmp.Or(*seed, 1+rand.Uint64N(1e6))
	t.Logf("%s, SEED=%d", *backend, drawn)
	o := &operator{
		T: t, engine: engine, random: rand.New(rand.NewPCG(drawn, 0)), directory: t.TempDir(), used: map[block]bool{},
	}
	for _, page := range pages {
		o.manual = append(o.manual, readBlocks(t, page)...)
	}
	o.run(`tar -xzf %s/dist/*.tar.gz -C $VIEWLINE_LAB/bin --strip-components 1 --wildcards '*/viewline'`, *current)
	return o
}

// versionOf returns the version of -previous or -current.
func (o *operator) versionOf(release string) string {
	archives, err := filepath.Glob(release + "/dist/*.tar.gz")
	require.NoError(o, err)
	require.Len(o, archives, 1)
	return strings.Split(filepath.Base(archives[0]), "_")[1]
}

// section returns the engine's commands under a title, after the replacements in pairs.
func (o *operator) section(title string, replacements ...string) (script string) {
	for _, b := range o.manual {
		if b.title == title && b.isFor(o.engine) {
			o.used[b] = true
			script += b.commands + "\n"
		}
	}
	require.NotEmpty(o, script, "the manual has no commands under %q", title)
	return strings.NewReplacer(append(replacements, "REGISTRY/", "", " -it ", " -i ")...).Replace(script)
}

func (o *operator) follow(title string, replacements ...string) string {
	o.Helper()
	return o.run("%s", o.section(title, replacements...))
}

func (o *operator) command(ctx context.Context, script string) *exec.Cmd {
	// bash -e ignores a failure on the left of &&, but stops at one before a semicolon.
	script = strings.ReplaceAll(o.functions+script, " &&", ";")
	command := exec.CommandContext(ctx, "bash", "-euxo", "pipefail", "-c", script)
	command.Dir, command.WaitDelay, command.SysProcAttr = o.directory, 30*time.Second, &syscall.SysProcAttr{Setpgid: true}
	command.Cancel = func() error { return syscall.Kill(-command.Process.Pid, syscall.SIGTERM) }
	return command
}

// try returns the standard output of a script. Its error has all output.
func (o *operator) try(format string, arguments ...any) (string, error) {
	ctx, cancel := context.WithTimeout(o.Context(), commandTimeout)
	defer cancel()
	var trace strings.Builder
	command := o.command(ctx, fmt.Sprintf(format, arguments...))
	command.Stderr = &trace
	output, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("%w\n%s%s", err, &trace, output)
	}
	return strings.TrimSpace(string(output)), nil
}

func (o *operator) run(format string, arguments ...any) string {
	o.Helper()
	output, err := o.try(format, arguments...)
	require.NoError(o, err)
	return output
}

// refuse requires a script to fail with a message.
func (o *operator) refuse(message, script string) {
	o.Helper()
	_, err := o.try("set +x; %s", script)
	require.ErrorContains(o, err, message)
}

// await repeats a script until its output contains a text.
func (o *operator) await(text, script string) {
	o.Helper()
	for start := time.Now(); ; time.Sleep(2 * time.Second) {
		output, err := o.try("%s", script)
		if strings.Contains(output, text) {
			return
		}
		require.Less(o, time.Since(start), awaitTimeout, "waiting for %q: %v\n%s", text, err, output)
	}
}

// background runs a script until the current test ends.
func (o *operator) background(script string) {
	command := o.command(o.Context(), script)
	require.NoError(o, command.Start())
	o.Cleanup(func() { command.Wait() })
}

func (o *operator) awaitRedundancy() {
	o.Helper()
	o.await("Every group can lose 1 replica", "vl status")
}

// step runs a subtest. A failure ends the test, because each step depends on the earlier ones.
func (o *operator) step(name string, run func()) {
	parent := o.T
	passed := parent.Run(name, func(t *testing.T) {
		o.T = t
		run()
	})
	o.T = parent
	if !passed {
		o.Fatal(o.try("set +e; exec 2>&1; vl status; vl plan; %s", o.diagnosis))
	}
}

func (o *operator) perform(p procedure) {
	o.step(p.name, func() {
		o.load.during(o.T, p.tolerates, func() {
			p.run()
			o.awaitRedundancy()
		})
	})
}

func (o *operator) performShuffled(procedures []procedure) {
	for _, i := range o.random.Perm(len(procedures)) {
		o.perform(procedures[i])
	}
}

func (o *operator) revokeJoinTokens() {
	o.run(`for id in $(vl nodes token --list -o json | jq -r '.. | objects | select(.revoked == false).id'); do
		vl nodes token --revoke $id
	done`)
	require.NotContains(o, o.run("vl nodes token --list -o json"), `"revoked": false`)
}
