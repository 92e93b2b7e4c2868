//go:build e2e && linux && amd64

package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/blocker"
	"github.com/viewline/viewline/internal/testing/progress"
)

var (
	minutesFlag    = flag.Int("minutes", 0, "how long TestBlockedCalls starts cases on each backend; 0: one case")
	clustersFlag   = flag.Int("clusters", 1, "the number of its cases that run at once on each backend")
	activitiesFlag = flag.String("activities", "", "a regular expression that selects its activities")
	casesFlag      = flag.String("cases", "", "a regular expression that selects its cases")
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

// String returns a name that is valid for a test and for a file.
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

// inSearchOrder lets the files take turns, so that a short search covers the most files.
func inSearchOrder(cases []blockedCase) []blockedCase {
	turns, counts := map[blockedCase]int{}, map[string]int{}
	for _, b := range cases {
		counts[b.File]++
		turns[b] = counts[b.File]
	}
	slices.SortStableFunc(cases, func(a, b blockedCase) int { return cmp.Compare(turns[a], turns[b]) })
	return cases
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

// search is the state of TestBlockedCalls on one backend.
type search struct {
	program            *blocker.Program
	backend, directory string
}

// TestBlockedCalls searches for lost progress. It records the kinds of calls that a node makes, blocks one kind in each
// case, and lets package progress judge the result. It keeps the list of cases, and the time of each that has passed.
func TestBlockedCalls(t *testing.T) {
	directory := resultsOfBinary(t, "run make blocked-calls")
	program, err := blocker.Load(*binaryFlag)
	require.NoError(t, err)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			s := &search{program, backend, filepath.Join(directory, backend)}
			require.NoError(t, os.MkdirAll(s.directory, 0o700))
			s.runCases(t, s.listCases(t))
		})
	}
}

// listCases has each kind with the first activity that shows it. The kinds of an idle node may recur on a busy one.
func (s *search) listCases(t *testing.T) (cases []blockedCase) {
	known := map[callKind]string{}
	for _, a := range activities() {
		if !regexp.MustCompile(*activitiesFlag).MatchString(a.name) {
			continue
		}
		for _, kind := range s.listKinds(t, a) {
			if known[kind] == "" || a.name == busy {
				known[kind], cases = a.name, append(cases, blockedCase{a.name, kind})
			}
		}
	}
	selected := regexp.MustCompile(*casesFlag)
	cases = slices.DeleteFunc(cases, func(b blockedCase) bool { return !selected.MatchString(b.String()) })
	require.NotEmpty(t, cases, "no case matches")
	return inSearchOrder(cases)
}

// listKinds records an activity on a new cluster, unless that was done before.
func (s *search) listKinds(t *testing.T, a activity) (kinds []callKind) {
	file := filepath.Join(s.directory, a.name+".json")
	if text, err := os.ReadFile(file); err == nil && json.Unmarshal(text, &kinds) == nil {
		return kinds
	}
	t.Run(a.name, func(t *testing.T) {
		startBlockable(t, *binaryFlag, s.program, s.backend, patient).record(a, func(call blocker.Call) {
			if kind := kindOf(call); !slices.Contains(kinds, kind) {
				kinds = append(kinds, kind)
			}
		})
		if t.Failed() {
			return
		}
		text, _ := json.MarshalIndent(kinds, "", " ") // it has only strings
		require.NoError(t, os.WriteFile(file, text, 0o600))
	})
	return kinds
}

func (s *search) runCases(t *testing.T, cases []blockedCase) {
	var (
		running               sync.WaitGroup
		spent, passed, missed atomic.Int64
	)
	slots := make(chan struct{}, *clustersFlag)
	for at, b := range cases {
		slots <- struct{}{}
		if at > 0 && time.Duration(spent.Load()) >= time.Duration(*minutesFlag**clustersFlag)*time.Minute {
			break
		}
		running.Go(func() {
			defer func() { <-slots }()
			result, ok := s.runCase(t, b)
			spent.Add(int64(result.Took))
			if ok && result.Blocked {
				passed.Add(1)
			} else if ok {
				missed.Add(1)
			}
		})
	}
	running.Wait()
	t.Logf("%d of %d cases have passed; in %d more, the call did not recur", passed.Load(), len(cases), missed.Load())
	require.Positive(t, passed.Load())
}

type caseResult struct {
	Took time.Duration
	// Blocked is false if the call did not recur. The next search tries such a case again.
	Blocked bool
}

// runCase runs a case, unless it has passed before.
func (s *search) runCase(t *testing.T, b blockedCase) (result caseResult, ok bool) {
	file, began := filepath.Join(s.directory, b.String()), time.Now()
	if text, err := os.ReadFile(file); err == nil && json.Unmarshal(text, &result) == nil {
		return result, true
	}
	ok = t.Run(b.String(), func(t *testing.T) {
		c := startBlockable(t, *binaryFlag, s.program, s.backend)
		faults := c.block(b)
		if result.Blocked = faults != nil; !result.Blocked {
			t.Log("the call did not recur")
			return
		}
		if b.Activity == idle {
			time.Sleep(timersTime)
			c.startLoad()
		}
		time.Sleep(cmp.Or(*holdFlag, progress.Steady)) // all of it, to tell a stop from a busy machine
		t.Log(c.monitor.Record())
		require.NoError(t, c.monitor.Judge(faults))
		c.unblock()
	})
	if result.Took = time.Since(began); ok && result.Blocked {
		text, _ := json.Marshal(result) // it has only numbers
		ok = assert.NoError(t, os.WriteFile(file, text, 0o600))
	}
	return result, ok
}
