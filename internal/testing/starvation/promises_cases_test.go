package starvation

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// judged returns the promises that a transaction breaks. The fault lasts from 0 to 10 s, and is at shard 2 of 3.
func judged(kind faultKind, crowd int, t *transaction, company ...access) (broken []promise) {
	p := &program{shards: 3, fault: fault{kind: kind, group: 2, crowd: crowd}}
	for _, found := range (sceneJudge{&scene{program: p}, span{0, 10 * time.Second}}).judge(t, company) {
		broken = append(broken, found.promise)
	}
	return broken
}

// operationAt returns an operation on a shard's only key. It begins at 1 s.
func operationAt(kind actionKind, shard uint32, length time.Duration) operation {
	return operation{
		target: target{kind: kind, key: fmt.Sprint("key", shard), shards: []uint32{shard}},
		span:   span{time.Second, time.Second + length}, run: 1, deadline: patience,
	}
}

func (o operation) failing(deadline time.Duration, err error) operation {
	o.deadline = deadline
	o.err = err
	return o
}

func transactionOf(r role, err error, operations ...operation) *transaction {
	t := &transaction{role: &r, span: operations[0].span, deadline: patience, operations: operations, err: err}
	for _, o := range operations {
		t.to = max(t.to, o.to)
		if o.kind != actionCommit {
			t.targets = append(t.targets, o.target)
			t.actions = append(t.actions, action{kind: o.kind})
		}
	}
	t.timeout = patience
	return t
}

func TestJudgeOfAborts(t *testing.T) {
	const ms = time.Millisecond
	get, put, stamp := operationAt(actionGet, 1, ms), operationAt(actionPut, 1, 0), operationAt(actionPutStamped, 1, 0)
	sawUndecided := get
	sawUndecided.sawUndecided = true
	inDoubt, decided := get, operationAt(actionGet, 1, 10*time.Second)
	inDoubt.inDoubt = true
	decided.inDoubt = true
	aborted := func(reason txn.Reason, keys ...string) error {
		return &clerk.AbortedError{Verdict: txn.Verdict{Reason: reason, OIDs: keys}}
	}
	stale, prepared := aborted(txn.StaleRead), aborted(txn.ConflictWithPrepared)
	reserved := aborted(txn.ConflictWithPrepared, "key1")
	late := &clerk.AbortedError{Cause: &txn.LimitError{Name: "overtaken attempts"}}
	begin := func(beside company, err error, operations ...operation) *transaction {
		return transactionOf(role{form: formBegin, company: beside}, err, operations...)
	}
	update := transactionOf(role{form: formUpdate, company: companyPuts}, stale, get)
	write, visit := access{span: get.span, key: "key1", isWrite: true}, access{span: get.span, key: "key1"}
	earlier, elsewhere := access{key: "key1", isWrite: true}, access{span: get.span, key: "key3", isWrite: true}
	for name, test := range map[string]struct {
		got  []promise
		want promise
	}{
		"a commit":               {judged(faultMove, 0, begin("", nil, get)), ""},
		"a changed read":         {judged(faultMove, 0, begin(companyPuts, stale, get), write), ""},
		"an earlier write":       {judged(faultNone, 0, begin(companyPuts, stale, get), earlier), survivesUndecided},
		"a write of another key": {judged(faultNone, 0, begin(companyPuts, stale, get), elsewhere), survivesUndecided},
		"a blind commit":         {judged(faultNone, 0, begin(companyPuts, stale, put), write), survivesUndecided},
		"Update gives up":        {judged(faultNone, 0, update, write), survivesUndecided},
		"a true condition":       {judged(faultNone, 0, begin("", &clerk.ConditionError{}, get)), failsForAReason},
		"a move":                 {judged(faultMove, 0, begin("", aborted(txn.WrongShard), get)), survivesMoves},
		"a handover":             {judged(faultHandover, 0, begin("", prepared, get)), survivesHandovers},
		"an outage":              {judged(faultOutage, 0, begin("", aborted(txn.Fenced), get)), survivesOutages},
		"an undecided writer":    {judged(faultNone, 0, begin(companyUndecided, prepared, get)), survivesUndecided},
		"a key in doubt":         {judged(faultOutage, 0, begin("", prepared, inDoubt)), survivesUndecided},
		"that has been decided":  {judged(faultOutage, 0, begin("", stale, decided)), ""},
		"a read taken back":      {judged(faultNone, 0, begin(companyUndecided, stale, sawUndecided), visit), ""},
		"the turn of an Update":  {judged(faultNone, 0, begin(companyReads, reserved, get), visit), ""},
		"the turn of nobody":     {judged(faultNone, 0, begin(companyGets, reserved, get), visit), failsForAReason},
		"an overtaken stamp":     {judged(faultNone, 0, begin(companyGets, late, put, stamp)), stampsSurviveRead},
		"a refusal in a crowd":   {judged(faultOutage, 5000, begin("", clerk.ErrOverloaded, get)), waitersAreKept},
	} {
		assertBroken(t, test.want, test.got, name)
	}
}

func TestJudgeOfWaits(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	fast, slow, hung := operationAt(actionGet, 1, ms), operationAt(actionGet, 1, s), operationAt(actionGet, 2, s)
	slowPut, slowCommit := operationAt(actionPut, 1, s), operationAt(actionCommit, 1, s)
	inDoubt := operationAt(actionGet, 3, s)
	inDoubt.inDoubt = true
	before, after := hung, slow
	before.span = span{-s, -s + ms}
	after.span = span{10 * s, 12 * s}
	refused := fast.failing(patience, errors.Join(clerk.ErrOverloaded, context.DeadlineExceeded))
	update := func(operations ...operation) *transaction {
		return transactionOf(role{form: formUpdate}, nil, operations...)
	}
	ends := func(deadline time.Duration, f form) *transaction {
		t := transactionOf(role{form: f}, nil, hung)
		t.deadline = deadline
		return t
	}
	says := func(o operation, text string) *transaction { return update(o.failing(2*s, errors.New(text))) }
	for name, test := range map[string]struct {
		got  []promise
		want promise
	}{
		"its shard hangs":            {judged(faultOutage, 0, update(hung)), ""},
		"its key is in doubt":        {judged(faultOutage, 0, update(inDoubt)), ""},
		"another shard hangs":        {judged(faultOutage, 500, update(slow)), ignoresOtherCalls},
		"it is refused":              {judged(faultOutage, 500, update(refused)), ignoresOtherCalls},
		"behind a released crowd":    {judged(faultOutage, 500, update(after)), ""},
		"its shard receives keys":    {judged(faultMove, 0, update(operationAt(actionGet, 3, s))), ""},
		"other shards move keys":     {judged(faultMove, 0, update(slow)), ignoresOtherCalls},
		"a get passes a hung one":    {judged(faultOutage, 0, update(hung, fast)), ""},
		"a get behind a hung one":    {judged(faultOutage, 0, update(hung, slow)), ignoresOtherReads},
		"a put behind a hung get":    {judged(faultOutage, 0, update(hung, slowPut)), ignoresOtherReads},
		"an earlier read is checked": {judged(faultOutage, 0, update(before, slow)), ""},
		"a commit needs the shard":   {judged(faultOutage, 0, update(operationAt(actionPut, 2, 0), slowCommit)), ""},
		"a commit does not need it":  {judged(faultOutage, 0, update(fast, slowCommit)), ignoresOtherCalls},
		"it ends with Update":        {judged(faultOutage, 0, ends(2*s, formUpdate)), ""},
		"it outlasts Update":         {judged(faultOutage, 0, ends(1500*ms, formUpdate)), endsWithUpdate},
		"Begin has no context":       {judged(faultOutage, 0, ends(1500*ms, formBegin)), ""},
		"it outlasts its context":    {judged(faultOutage, 0, update(hung.failing(1500*ms, nil))), endsWithContext},
		"the error names the shard":  {judged(faultOutage, 0, says(hung, "shard 2 is silent")), ""},
		"the error names the key":    {judged(faultOutage, 0, says(inDoubt, "key3 is in doubt")), ""},
		"it names another shard":     {judged(faultOutage, 0, says(hung, "shard 1 is silent")), errorNamesWait},
	} {
		assertBroken(t, test.want, test.got, name)
	}
}

func assertBroken(t *testing.T, want promise, got []promise, name string) {
	t.Helper()
	if want == "" {
		assert.Empty(t, got, name)
	} else {
		assert.Equal(t, []promise{want}, got, name)
	}
}
