package model

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// The clerk itself chooses among the errors of a transaction, so changing its messages cannot inject these.
func TestOnlyThePredictedErrorIsAccepted(t *testing.T) {
	type steps []func(*run)
	add := func(key string) func(*run) {
		return func(r *run) { r.addArithmetic("add", key, 1, func(old int64) int64 { return old + 1 }) }
	}
	put := func(r *run) { r.addWrite("put", "a", func(s *state) { s.put("a", "x", 0) }) }
	bounded := func(r *run) { r.addBoundedStep("a", 1, txn.Bounds{}) }
	exceed := func(r *run) { r.addBoundedStep("c", 1, txn.Bounds{}) }
	expect := func(r *run) { r.expected["b"] = append(r.expected["b"], "absent") }
	contradict := func(r *run) { r.expected["b"] = append(r.expected["b"], `"x"`) }
	fail := func(err error) func(*run) { return func(r *run) { r.failure = err } }
	decline := func(r *run) { r.reason, r.failure = errDeclined, errDeclined }
	begin := func(r *run) { r.began = true }

	unfitA := &clerk.UnfitError{OID: "a", Found: []byte("x")}
	unfitB := &clerk.UnfitError{OID: "b", Found: []byte("x")}
	bounds := &clerk.BoundsError{OID: "c", Sum: 1}
	condition := &clerk.ConditionError{OID: "b", Found: clerk.Value{Present: true, Bytes: []byte("x")}}
	outcomes := []error{
		nil, unfitA, unfitB, bounds, condition, clerk.ErrCondition, errDeclined, errConflict, context.DeadlineExceeded,
		&clerk.AbortedError{}, &clerk.UnfitError{OID: "a"}, &clerk.BoundsError{OID: "c"}, &clerk.ConditionError{OID: "b"},
	}
	for name, test := range map[string]struct {
		steps steps
		want  error
	}{
		"nothing fails":                  {steps{add("c")}, nil},
		"unfit":                          {steps{add("a")}, unfitA},
		"out of bounds":                  {steps{exceed}, bounds},
		"the first key":                  {steps{exceed, add("b"), add("a")}, unfitA},
		"the key that was read":          {steps{add("a"), add("b"), fail(unfitB)}, unfitB},
		"a put discards an operation":    {steps{add("a"), put}, nil},
		"a put keeps bounds":             {steps{bounded, put}, unfitA},
		"an operation after a put":       {steps{put, add("a"), fail(unfitA)}, unfitA},
		"a condition comes first":        {steps{add("a"), expect}, condition},
		"also before a returned error":   {steps{add("a"), expect, fail(unfitA)}, condition},
		"but not without Update":         {steps{begin, add("a"), expect, fail(unfitA)}, unfitA},
		"nor before the program's error": {steps{add("a"), expect, decline}, errDeclined},
		"contradictory conditions":       {steps{expect, contradict, fail(clerk.ErrCondition)}, clerk.ErrCondition},
		"an error that comes late":       {steps{put, add("a")}, errors.New("no outcome is right")},
	} {
		r := &run{expected: map[string][]string{}}
		for _, step := range test.steps {
			step(r)
		}
		stored := newState()
		stored.set("a", "x", 0)
		stored.set("b", "x", 0)
		for _, outcome := range outcomes {
			isRight := fmt.Sprint(outcome) == fmt.Sprint(test.want)
			require.Equal(t, isRight, r.judge(stored.fork(), outcome) == nil, "%s: %v", name, outcome)
		}
	}
}
