//go:build e2e && linux && amd64

package chaos

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/blocker"
	"github.com/viewline/viewline/internal/testing/progress"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const module = "github.com/viewline/viewline/"

// callKind is what one case blocks. The same site can hold different locks for different tasks.
type callKind struct {
	// File is a path without its numbers.
	File string
	// Site is the innermost function of this module on the stack, and Task the outermost one.
	Site, Task string
}

var (
	numbersInPath = regexp.MustCompile(`[0-9a-f]{16,}|[0-9]+`)
	closureSuffix = regexp.MustCompile(`(\.(func|deferwrap|gowrap)[0-9.]+|-range[0-9]+|-fm)+$`)
	// taskStarters run the tasks of many others.
	taskStarters = regexp.MustCompile(`internal/base/env\.|\(\*tasks\)\.start|guardedRegistrar|cli\.Run`)
)

func kindOf(call blocker.Call) callKind {
	kind := callKind{File: numbersInPath.ReplaceAllString(call.File, "N")}
	for _, function := range call.Stack {
		if strings.HasPrefix(function, module) && !taskStarters.MatchString(function) {
			kind.Task = closureSuffix.ReplaceAllString(filepath.Base(function), "")
			kind.Site = cmp.Or(kind.Site, kind.Task)
		}
	}
	return kind
}

// blockedCase blocks all calls of a kind, from the start of an activity.
type blockedCase struct {
	Activity string
	callKind
}

// String returns a name that is valid for a test.
func (b blockedCase) String() string {
	name := strings.Join([]string{b.Activity, b.File, b.Site, b.Task}, ",")
	return fmt.Sprintf("%.250s", strings.NewReplacer("/", ":", "(*", "", ")", "").Replace(name))
}

// record runs an activity, and passes the victim's calls to a function.
func (c *blockableCluster) record(a activity, called func(blocker.Call)) {
	c.prepareFor(a)
	c.blocker.Block(func(call blocker.Call) bool {
		called(call)
		return false
	})
	defer c.blocker.Block(nil)
	ctx, cancel := context.WithTimeout(c.t.Context(), ballastTimeout)
	defer cancel()
	assert.NoError(c.t, a.run(c, ctx), a.name)
}

// block runs an activity until the victim makes a call of a kind, which then stays blocked. It returns the faults so
// far, or nil if the activity has ended without such a call.
func (c *blockableCluster) block(b blockedCase) []progress.Fault {
	c.prepareFor(activityNamed(b.Activity))
	ctx, cancel := context.WithTimeout(c.t.Context(), ballastTimeout)
	defer cancel()
	var struck atomic.Pointer[time.Time]
	c.blocker.Block(func(call blocker.Call) bool {
		if kindOf(call) != b.callKind {
			return false
		}
		if struck.CompareAndSwap(nil, new(time.Now())) {
			c.t.Logf("blocked on %s:\n%s", call.File, strings.ReplaceAll(strings.Join(call.Stack, "\n"), module, ""))
			cancel()
		}
		return true
	})
	err := activityNamed(b.Activity).run(c, ctx)
	if struck.Load() == nil {
		require.NoError(c.t, err)
		return nil
	}
	// A node can work without its output.
	disables := b.File != blocker.Output && filepath.Base(b.File) != auditFile
	return append(c.restarts, progress.Fault{Node: victimIndex + 1, Disables: disables, From: *struck.Load()})
}

// unblock resumes the calls, and checks that the cluster recovers and the history is correct.
func (c *blockableCluster) unblock() {
	c.blocker.Block(nil)
	ctx, cancel := context.WithTimeout(c.t.Context(), healthyTimeout)
	defer cancel()
	if c.victimStops {
		require.NoError(c.t, c.victim.awaitExit(ctx, "after its call has returned"))
		require.NoError(c.t, c.Start(c.victim))
	}
	require.NoError(c.t, c.AwaitHealthy(ctx))
	require.NoError(c.t, c.monitor.CheckHistory(ctx))
}

// TestBlockedCalls searches for lost progress. It records the kinds of calls that a node makes, blocks one kind in each
// case, and lets package progress judge the result. To select cases, select the recording of their activity too:
//
//	-run 'TestBlockedCalls/raft/^busy($|,.*segment)'
func TestBlockedCalls(t *testing.T) {
	testutil.SkipUnlessLong(t, "blocked-calls")
	binary, program := loadProgram(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			var passed atomic.Int64
			t.Cleanup(func() { assert.Positive(t, passed.Load(), "no case has passed") })
			for _, b := range listCases(t, binary, program, backend) {
				t.Run(b.String(), func(t *testing.T) {
					t.Parallel()
					startBlockable(t, binary, program, backend).runCase(b)
					passed.Add(1)
				})
			}
		})
	}
}

// listCases records each activity on a new cluster. It has each kind of call with the first activity that shows it. The
// kinds of an idle node may recur on a busy one.
func listCases(t *testing.T, binary string, program *blocker.Program, backend string) (cases []blockedCase) {
	known := map[callKind]string{} // the last activity of each
	for _, a := range activities() {
		t.Run(a.name, func(t *testing.T) {
			startBlockable(t, binary, program, backend, patient).record(a, func(call blocker.Call) {
				kind := kindOf(call)
				if known[kind] == "" || (a.name == busy && known[kind] != busy) {
					known[kind] = a.name
					cases = append(cases, blockedCase{a.name, kind})
				}
			})
		})
	}
	return cases
}

func (c *blockableCluster) runCase(b blockedCase) {
	faults := c.block(b)
	if faults == nil {
		c.t.Skip("the call did not recur")
	}
	if b.Activity == idle {
		time.Sleep(timersTime)
		c.startLoad()
	}
	time.Sleep(cmp.Or(*holdFlag, progress.Steady)) // all of it, to tell a stop from a busy machine
	c.t.Log(c.monitor.Record())
	require.NoError(c.t, c.monitor.Judge(faults))
	c.unblock()
}
