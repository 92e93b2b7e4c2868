package starvation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// callBegins is when the call of recordOf begins.
const callBegins = 10 * time.Second

// recordOf returns the record of a call whose runs read "k" and write "w". It has the given changes.
func recordOf(runs int, each time.Duration, changes ...func(*record)) *record {
	r := &record{history: 15 * time.Second}
	for i := range time.Duration(runs) {
		r.runs = append(r.runs, run{
			span:  span{callBegins + i*each, callBegins + (i+1)*each - 1},
			reads: []clerk.Range{clerk.Key("k")}, writes: []clerk.Range{clerk.Key("w")},
		})
	}
	for _, change := range changes {
		change(r)
	}
	return r
}

func endsWith(err error) func(*record) { return func(r *record) { r.err = err } }

func cancelledWith(err error) func(*record) {
	return func(r *record) {
		r.err = err
		r.isCancelled = true
	}
}

// writeOf adds a write, with its times from the beginning of the call.
func writeOf(key string, began, sent time.Duration, fromBegin bool) func(*record) {
	return func(r *record) {
		r.accesses = append(r.accesses, access{
			span: span{callBegins + began, callBegins + sent + time.Millisecond}, sent: callBegins + sent,
			key: key, isWrite: true, fromBegin: fromBegin,
		})
	}
}

func expiryOf(key string, at time.Duration) func(*record) {
	return func(r *record) { r.expiries = append(r.expiries, expiry{span{callBegins + at, callBegins + at}, key}) }
}

func faultUntil(end time.Duration) func(*record) {
	return func(r *record) { r.fault = &span{callBegins + end - time.Millisecond, callBegins + end} }
}

func TestJudgeCountsRuns(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	named := cancelledWith(errors.New("the longest turn is 10s"))
	busy := writeOf("k", s, s, false)
	pinned := func(r *record) { r.runs[1].unforeseen = r.runs[1].reads }
	for name, test := range map[string]struct {
		record *record
		want   outcome
	}{
		"four runs":                      {recordOf(4, s), committed},
		"five runs":                      {recordOf(5, s), starved},
		"two runs until a fault ends":    {recordOf(6, s, faultUntil(1500*ms)), committed},
		"five runs after a fault":        {recordOf(7, s, faultUntil(1500*ms)), starved},
		"an older write":                 {recordOf(5, s, writeOf("k", -s, 500*ms, false)), committed},
		"an older write before":          {recordOf(5, s, writeOf("k", -s, -500*ms, false)), starved},
		"an older write of other keys":   {recordOf(5, s, writeOf("w", -s, 500*ms, false)), starved},
		"a younger write":                {recordOf(5, s, writeOf("k", ms, 100*ms, false)), starved},
		"an early write from Begin":      {recordOf(5, s, writeOf("k", ms, 100*ms, true)), committed},
		"a late write from Begin":        {recordOf(5, s, writeOf("k", -s, 300*ms, true)), starved},
		"an expiry":                      {recordOf(5, s, expiryOf("k", 1500*ms)), committed},
		"an expiry excuses one run":      {recordOf(6, s, expiryOf("k", 1500*ms)), starved},
		"an expiry of another key":       {recordOf(5, s, expiryOf("x", 1500*ms)), starved},
		"a pinned run at a new busy key": {recordOf(5, s, busy, pinned), committed},
		"a pinned run at a new idle key": {recordOf(5, s, pinned), starved},
		"cancelled early":                {recordOf(4, s, cancelledWith(context.Canceled)), undecided},
		"a run without an end":           {recordOf(1, s, func(r *record) { r.isStuck = true }), stuck},
		"long runs":                      {recordOf(5, 11*s, busy, named), outlastedTurn},
		"long runs, another error":       {recordOf(5, 11*s, busy, cancelledWith(context.Canceled)), turnNotNamed},
		"long runs on idle keys":         {recordOf(5, 11*s, named), starved},
		"runs that fit into a turn":      {recordOf(5, 9*s, busy, named), starved},
	} {
		assert.Equal(t, test.want, judge(test.record), name)
	}
}

func TestJudgeChecksTheResult(t *testing.T) {
	const s = time.Second
	returnsOwn := func(r *record) { r.runs[0].returned = errOwn }
	mayFail := func(r *record) { r.conditionMayFail = true }
	tooOld := endsWith(fmt.Errorf("%w: %w", clerk.ErrSnapshotTooOld, &txn.LimitError{}))
	limit, condition := endsWith(&txn.LimitError{}), endsWith(&clerk.ConditionError{})
	unknown := endsWith(&clerk.UnknownError{})
	late := endsWith(&clerk.AbortedError{Cause: &txn.LimitError{Name: "overtaken attempts"}})
	polls := func(count int, at time.Duration) func(*record) {
		poll := access{span: span{callBegins + at, callBegins + at}, key: string(stampedLog)}
		return func(r *record) { r.accesses = slices.Repeat([]access{poll}, count) }
	}
	for name, test := range map[string]struct {
		record *record
		want   outcome
	}{
		"its own error":           {recordOf(1, s, returnsOwn, endsWith(errOwn)), ownError},
		"its own error is lost":   {recordOf(1, s, returnsOwn), wrongResult},
		"an error it never gave":  {recordOf(1, s, endsWith(errOwn)), wrongResult},
		"a false condition":       {recordOf(1, s, condition, mayFail), conditionFailed},
		"a true condition fails":  {recordOf(1, s, condition), wrongResult},
		"a false condition holds": {recordOf(1, s, func(r *record) { r.mustAbort = true }), wrongResult},
		"beyond the history":      {recordOf(1, 16*s, tooOld), snapshotTooOld},
		"within the history":      {recordOf(1, 14*s, tooOld), falseLimit},
		"a slow commit":           {recordOf(1, s, limit, func(r *record) { r.transfer = 8 * s }), commitTooSlow},
		"a commit that has time":  {recordOf(1, s, limit, func(r *record) { r.transfer = 5 * s }), falseLimit},
		"overtaken by many polls": {recordOf(1, s, late, polls(overtakenMax, s/2)), overtaken},
		"overtaken by few polls":  {recordOf(1, s, late, polls(overtakenMax-1, s/2)), falseLimit},
		"polls before the run":    {recordOf(1, s, late, polls(overtakenMax, -s)), falseLimit},
		"unknown in a fault":      {recordOf(1, s, unknown, faultUntil(s/2)), endedByFault},
		"unknown after a fault":   {recordOf(2, s, unknown, faultUntil(s/2)), wrongResult},
		"unknown without a fault": {recordOf(1, s, unknown), wrongResult},
		"a plain conflict":        {recordOf(1, s, endsWith(&clerk.AbortedError{})), wrongResult},
	} {
		assert.Equal(t, test.want, judge(test.record), name)
	}
}

func TestJudgeOfBystanders(t *testing.T) {
	second := span{0, time.Second}
	slow, slowShared := visit{span: second, shard: 1}, visit{span: second, shard: 1, sharesClerk: true}
	upload := program{bitsPerSecond: 800_000, steps: []step{{kind: stepPut, count: 1, bytes: 100_000}}}
	for name, test := range map[string]struct {
		program program
		visit   visit
		want    bool
	}{
		"fast":                     {program{}, visit{span: span{0, time.Millisecond}}, false},
		"an error":                 {program{}, visit{err: clerk.ErrOverloaded}, true},
		"slow":                     {program{}, slow, true},
		"behind a commit":          {upload, slowShared, false},
		"on another link":          {upload, slow, true},
		"its shard is down":        {program{fault: fault{kind: faultOutage, group: 1}}, slow, false},
		"the coordinator is down":  {program{fault: fault{kind: faultOutage}}, slow, false},
		"another shard is down":    {program{fault: fault{kind: faultOutage, group: 2}}, slowShared, true},
		"its link is down":         {program{fault: fault{kind: faultLink}}, slowShared, false},
		"another link is down":     {program{fault: fault{kind: faultLink}}, slow, true},
		"the function has stalled": {program{fault: fault{kind: faultStall}}, slowShared, true},
	} {
		assert.Equal(t, test.want, isDisturbed(&test.program, &second, test.visit), name)
	}
}
