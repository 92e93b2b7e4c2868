package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
)

// subject is a type with calls, or a package with functions.
type subject struct {
	name string // as in api/*.txt
	// receiver is a nil pointer to the type. For a package, functions names its functions instead.
	receiver  any
	functions []string
	// open starts what all trials of a call share, and returns the function that prepares one.
	open func(t *testing.T, backend string) func(call string) trial
	// backend is set if the subject has only one.
	backend string
	// costly subjects start servers for each trial, and so get fewer points.
	costly bool
}

// trial is the setting of one call.
type trial struct {
	// target is the receiver, or the function.
	target any
	// arguments are used in order by the parameters to which they can be assigned. Other parameters are zero.
	arguments []any
	// finish ends the trial, and checks that the error tells the truth about the call's effect.
	finish func(results []any, err error)
	// varies is set if earlier trials, or the timing of the servers, may change the result.
	varies bool
	// hang makes the servers stop responding, if it is set.
	hang func() (heal func())
}

func (s subject) calls() []string {
	names := s.functions
	if s.receiver != nil {
		for method := range reflect.TypeOf(s.receiver).Methods() {
			if method.Type.NumIn() > 1 && method.Type.In(1) == reflect.TypeFor[context.Context]() {
				names = append(names, method.Name)
			}
		}
	}
	return names
}

// invoke makes the call. It consumes an iterator, and returns the first error.
func (tr trial) invoke(ctx context.Context, call string) (results []any, err error) {
	function := reflect.ValueOf(tr.target)
	if function.Kind() != reflect.Func {
		function = function.MethodByName(call)
	}
	for _, result := range function.Call(tr.argumentsFor(ctx, function.Type())) {
		switch value := result.Interface().(type) {
		case error:
			err = value
		case replication.Result:
			err = value.Err
		default:
			if result.Kind() == reflect.Func && result.Type().CanSeq2() {
				return nil, firstError(result)
			}
			results = append(results, value)
		}
	}
	return results, err
}

func (tr trial) argumentsFor(ctx context.Context, function reflect.Type) []reflect.Value {
	values, unused := []reflect.Value{reflect.ValueOf(ctx)}, slices.Clone(tr.arguments)
	for i := 1; i < function.NumIn(); i++ {
		wanted, variadic := function.In(i), function.IsVariadic() && i == function.NumIn()-1
		if variadic {
			wanted = wanted.Elem()
		}
		if wanted == reflect.TypeFor[any]() { // the key of a row
			wanted = reflect.TypeFor[int]()
		}
		at := slices.IndexFunc(unused, func(value any) bool { return reflect.TypeOf(value).AssignableTo(wanted) })
		if at >= 0 {
			values, unused = append(values, reflect.ValueOf(unused[at])), slices.Delete(unused, at, at+1)
		} else if !variadic {
			values = append(values, reflect.Zero(wanted))
		}
	}
	return values
}

func firstError(iterator reflect.Value) error {
	for _, err := range iterator.Seq2() {
		if !err.IsNil() {
			return err.Interface().(error)
		}
	}
	return nil
}

// point is when a trial cancels its context.
type point struct {
	check int           // when the call consults the context for this time, if it is not 0
	after time.Duration // otherwise
	hung  bool
}

// observedContext counts how often a call consults it, and ends at a given count.
type observedContext struct {
	context.Context
	checks atomic.Int64
	last   int
	end    func()
}

func (c *observedContext) consult() {
	if c.checks.Add(1) == int64(c.last) {
		c.end()
	}
}

func (c *observedContext) Done() <-chan struct{} {
	c.consult()
	return c.Context.Done()
}

func (c *observedContext) Err() error {
	c.consult()
	return c.Context.Err()
}

// outcome is what a caller has seen.
type outcome struct {
	results []any
	err     error
	checks  int
	took    time.Duration
}

// callTimeout is the virtual time after which a trial cancels a call that has not returned, such as a watch.
const callTimeout = 3 * time.Second

func (tr trial) run(call string, at point, cause error) outcome {
	inner, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	ctx := &observedContext{Context: inner, last: at.check, end: func() { cancel(cause) }}
	if at.check > 0 {
		at.after = callTimeout
	}
	defer time.AfterFunc(at.after, ctx.end).Stop()
	heal := func() {}
	if at.hung && tr.hang != nil {
		heal = tr.hang()
	}
	began := time.Now()
	results, err := tr.invoke(ctx, call)
	seen := outcome{results, err, int(ctx.checks.Load()), time.Since(began)}
	heal()
	if tr.finish != nil {
		tr.finish(results, err)
	}
	return seen
}

// pointsOf returns the points of a call that has run without being cancelled. A context that the call derives is
// consulted unobserved, so there is also a point within each message delay. The first 40 of each kind are all taken, and
// the later ones sampled, because they repeat.
func pointsOf(whole outcome) []point {
	points := []point{{after: 5 * time.Millisecond, hung: true}, {after: callTimeout, hung: true}}
	next := func(n int) int { return max(n+1, 2*n-39) }
	for check := 1; check <= whole.checks; check = next(check) {
		points = append(points, point{check: check})
	}
	for millis := 0; millis <= int(whole.took.Milliseconds()); millis = next(millis) {
		points = append(points, point{after: time.Duration(millis)*time.Millisecond + 500*time.Microsecond})
	}
	return points
}

// spy is a program's cause that contains all of this module's errors. It records those that anyone looks for in it,
// also if the call then hides what it has found.
type spy struct {
	wrapped []error

	mu     sync.Mutex
	sought []error
}

var errProgram = errors.New("the program's own cause")

func newSpy() *spy { return &spy{wrapped: append(ourErrors(), errProgram, context.DeadlineExceeded)} }

func (s *spy) Error() string { return errProgram.Error() }

func (s *spy) Unwrap() []error { return s.wrapped }

func (s *spy) Is(target error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(errorValues(), target) {
		s.sought = append(s.sought, target)
	}
	return false
}

func (s *spy) soughtErrors() []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sought)
}

// matchesOf returns the names of this module's errors that err matches, with errors.Is or errors.As.
func matchesOf(err error) []string {
	values := slices.DeleteFunc(errorValues(), func(value error) bool { return !errors.Is(err, value) })
	types := slices.DeleteFunc(errorTypes(), func(value error) bool {
		return !errors.As(err, reflect.New(reflect.TypeOf(value)).Interface())
	})
	return namesOf(append(values, types...)...)
}

// plainResults returns the results that the same call has every time.
func plainResults(results []any) []any {
	return slices.DeleteFunc(slices.Clone(results), func(result any) bool {
		switch result.(type) {
		case int, int64, string, []byte, row, []row:
			return false
		default:
			return true
		}
	})
}

// judge checks the outcome of a cancelled call. It may have ignored the cause, or else it must say only that it was
// cancelled, and what that means for its effect.
func judge(t *testing.T, tr trial, whole, seen outcome, cause error) {
	matches := matchesOf(seen.err)
	watched, isSpy := errors.AsType[*spy](cause)
	if isSpy {
		require.Empty(t, watched.soughtErrors(), "errors that match through the cause")
	}
	if !errors.Is(seen.err, context.Canceled) {
		if !tr.varies {
			require.Equal(t, matchesOf(whole.err), matches, "%v", seen.err)
			require.Equal(t, plainResults(whole.results), plainResults(seen.results))
		}
		return
	}
	if !tr.varies { // otherwise it may also report why its last attempt has failed
		require.Subset(t, append(cancellationErrors(), matchesOf(whole.err)...), matches, "%v", seen.err)
	}
	for _, sample := range errorTypes() {
		found := reflect.New(reflect.TypeOf(sample))
		if errors.As(seen.err, found.Interface()) {
			require.NotErrorIs(t, cause, found.Elem().Interface().(error), "errors.As finds an error in the cause")
		}
	}
	require.ErrorContains(t, seen.err, cause.Error())
	if isSpy {
		require.NotErrorAs(t, seen.err, new(*spy))
		require.NotErrorIs(t, seen.err, errProgram)
	}
}

func isExhaustive() bool { return os.Getenv("VIEWLINE_TEST_ALL_CALLS") != "" }

// Every public call that takes a context is cancelled at every point, with this module's errors as the cause. The call's
// error must describe only the call itself.
//
// The test finds the calls by reflection on the values of cancel_subjects_test.go, and chooses their arguments by type.
// `make long ONLY=all-calls` runs all of it. The full size gives each call one backend, and samples the points of the
// calls that need a new cluster for each. `go test` samples both calls and points.
func TestCancelledCallsDescribeOnlyThemselves(t *testing.T) {
	var cancellations atomic.Int64
	t.Cleanup(func() { t.Log(cancellations.Load(), "calls were cancelled") })
	for _, s := range subjects() {
		for i, call := range s.calls() {
			backends := []string{cluster.BackendVR, cluster.BackendRaft}
			if s.backend != "" {
				backends = []string{s.backend}
			} else if !isExhaustive() {
				backends = backends[i%2:][:1]
			}
			for _, backend := range backends {
				t.Run(fmt.Sprintf("%s.%s/%s", strings.ReplaceAll(s.name, "/", "."), call, backend), func(t *testing.T) {
					if (s.costly || rand.IntN(5) > 0) && !isExhaustive() {
						testutil.SkipUnlessFull(t)
					}
					t.Parallel()
					synctest.Test(t, func(t *testing.T) { cancellations.Add(cancelEverywhere(t, s, call, backend)) })
				})
			}
		}
	}
}

// cancelEverywhere runs the trials of one call, and returns how many of them ended early.
func cancelEverywhere(t *testing.T, s subject, call, backend string) (cancellations int64) {
	prepare := s.open(t, backend)
	whole := prepare(call).run(call, point{after: callTimeout}, errProgram)
	if whole.took < callTimeout && !expectsAnError(s.name+"."+call) {
		require.NoError(t, whole.err, "the call needs other arguments")
	}
	points, singles := pointsOf(whole), ourErrors()
	if !isExhaustive() && (s.costly || !testutil.Full()) {
		rand.Shuffle(len(points), func(i, j int) { points[i], points[j] = points[j], points[i] })
		points = points[:2]
	}
	for i, at := range points {
		// The spy stands for all causes at once, except to code that compares a cause or asserts its type.
		causes := []error{newSpy()}
		if i%3 == 0 {
			causes = append(causes, singles[rand.IntN(len(singles))])
		}
		for _, cause := range causes {
			tr := prepare(call)
			seen := tr.run(call, at, cause)
			t.Logf("%+v: %v", at, seen.err)
			judge(t, tr, whole, seen, cause)
			if errors.Is(seen.err, context.Canceled) {
				cancellations++
			}
		}
	}
	return cancellations
}

func TestEveryCallIsCovered(t *testing.T) {
	var covered []string
	for _, s := range subjects() {
		for _, call := range s.calls() {
			covered = append(covered, s.name+"."+call)
		}
	}
	calls := publicCalls(t)
	require.Greater(t, len(calls), 150)
	assert.Empty(t, slices.DeleteFunc(calls, func(call string) bool {
		return slices.Contains(covered, call) || isExempt(call)
	}), "add these calls to subjects")
}
