package starvation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// undecidedValue is written only by commits that abort. All other values are numbers without a sign.
const undecidedValue = "-9000000000000000"

// actor is a caller that plays a role.
type actor struct {
	*stage
	*role
	name  string
	index int // in its crowd
	// The stage's mutex guards targets and accesses, which the actor shares with its company.
	targets      []target // of the actions
	accesses     []access // of its company
	transactions []*transaction
}

// chooseKeys gives the actor keys that nobody has used, except for those in doubt.
func (a *actor) chooseKeys() {
	var targets []target
	for _, one := range a.actions {
		targets = append(targets, a.targetOf(one))
	}
	a.locked(func(*record) { a.targets = targets })
}

func (a *actor) targetOf(one action) target {
	name := fmt.Sprint(a.name, ".", len(a.transactions), ".", one.shard)
	t := target{kind: one.kind, key: a.keyOn(one.shard, name), inDoubt: one.inDoubt}
	switch {
	case one.inDoubt:
		t.key = a.keyInDoubt(a.index % a.fault.inDoubt)
	case one.kind == actionPutStamped || one.kind == actionExpect: // outside the folder
		t.key = a.keyOn(one.shard, name+string(one.kind))
	case one.file > 0 && !one.kind.scans():
		t.key += fmt.Sprint("/", one.file)
	}
	t.shards = []uint32{a.near.ShardOf(t.key)}
	if a.splits == nil && (one.kind.scans() || one.kind == actionPutStamped) {
		t.shards = []uint32{1, 2, 3}[:a.shards]
	}
	return t
}

// play repeats the transaction until playing ends. That does not cancel the last one.
func (a *actor) play(playing context.Context) {
	for gap := time.Duration(0); sleep(playing, gap) == nil; {
		t := a.transact()
		a.transactions = append(a.transactions, t)
		gap = a.gap
		if len(a.transactions) > eagerTransactionsMax {
			gap = max(gap, 100*time.Millisecond)
		}
		if t.err != nil { // it may still take effect, or keep its keys in doubt
			a.chooseKeys()
			gap = max(gap, time.Millisecond)
		}
	}
}

// eagerTransactionsMax is the number of transactions after which an actor slows down, to save CPU time.
const eagerTransactionsMax = 60

func (a *actor) clerkAt(isFar bool) *clerk.Clerk {
	if isFar {
		return a.far
	}
	return a.near
}

// withTimeout returns a context that ends after a timeout, with or without a deadline.
func (a *actor) withTimeout(timeout time.Duration) (_ context.Context, release func()) {
	if !a.cancels {
		return context.WithTimeout(a.t.Context(), timeout)
	}
	ctx, cancel := context.WithCancel(a.t.Context())
	timer := time.AfterFunc(timeout, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

func (a *actor) transact() *transaction {
	t := &transaction{role: a.role, caller: a.name, targets: a.targets, deadline: a.now() + a.timeout}
	t.from = a.now()
	ctx, release := a.withTimeout(a.timeout)
	defer release()
	outside := operation{target: target{kind: actionCommit}, span: span{from: t.from}, deadline: t.deadline}
	var returned error
	function := func(from source) error {
		outside.to = a.now()
		t.operations = append(t.operations, outside)
		outside.run++
		returned = a.performAll(ctx, from, t, outside.run)
		outside.from = a.now()
		return returned
	}
	t.err = a.call(ctx, function)
	t.to = a.now()
	outside.to = t.to
	if returned == nil {
		outside.err = t.err
	}
	t.operations = append(t.operations, outside)
	return t
}

func (a *actor) call(ctx context.Context, function func(source) error) error {
	through := a.clerkAt(a.isFar)
	switch a.form {
	case formView:
		return through.View(ctx, func(s *clerk.Snapshot) error { return function(s) })
	case formUpdate:
		return through.Update(ctx, func(tx *clerk.Txn) error { return function(tx) })
	default:
		tx := through.Begin()
		defer tx.Abort()
		if err := function(tx); err != nil {
			return err
		}
		_, err := tx.Commit(ctx)
		return err
	}
}

// performAll is one run of the function. It returns the first error that it cannot do without.
func (a *actor) performAll(ctx context.Context, from source, t *transaction, run int) error {
	performed := make([]operation, len(a.actions))
	var goroutines sync.WaitGroup
	for i, one := range a.actions {
		perform := func() {
			_ = sleep(ctx, one.after) // the operation reports the end of the context
			performed[i] = operation{target: t.targets[i], run: run, deadline: t.deadline}
			a.perform(ctx, from, one, &performed[i])
		}
		if a.isShared {
			goroutines.Go(perform)
			continue
		}
		perform()
		if performed[i].failsFunction() {
			performed = performed[:i+1]
			break
		}
	}
	goroutines.Wait()
	t.operations = append(t.operations, performed...)
	if i := slices.IndexFunc(performed, operation.failsFunction); i >= 0 {
		return performed[i].err
	}
	return nil
}

func (a *actor) perform(ctx context.Context, from source, one action, o *operation) {
	o.from = a.now()
	if !one.kind.reads() {
		o.deadline = forever
		o.err = a.write(from.(*clerk.Txn), o.target)
		o.to = a.now()
		return
	}
	if one.timeout > 0 {
		own, release := a.withTimeout(one.timeout)
		defer release()
		ctx = own
		o.deadline = o.from + one.timeout
	}
	o.sawUndecided, o.err = read(ctx, from, o.target)
	o.to = a.now()
	o.isOmitted = one.timeout > 0 && one.timeout < patience && ranOutOfTime(o.err, o.to, o.deadline)
}

func (a *actor) write(tx *clerk.Txn, to target) error {
	switch to.kind {
	case actionAdd:
		return tx.Add(to.key, 1)
	case actionExpect:
		return tx.Expect(to.key, nil)
	case actionPutStamped:
		return tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
			return fmt.Sprint(to.key, "/", uint64(stamp)), nil, nil
		})
	default:
		return tx.Put(to.key, a.newValue())
	}
}

func (a *actor) newValue() []byte { return fmt.Append(nil, a.now().Microseconds()) }

// read performs a read, and reports whether it has returned the value of a commit that aborts.
func read(ctx context.Context, from source, what target) (sawUndecided bool, err error) {
	isUndecided := func(value []byte) bool { return bytes.HasPrefix(value, []byte("-")) }
	if what.kind.scans() {
		options := clerk.ScanOptions{KeysOnly: what.kind == actionScanKeys}
		for object, err := range from.Scan(ctx, what.keys(), options) {
			if err != nil {
				return sawUndecided, err
			}
			sawUndecided = sawUndecided || isUndecided(object.Value)
		}
		return sawUndecided, nil
	}
	get := from.GetMulti
	switch what.kind {
	case actionGetForUpdate:
		get = from.(*clerk.Txn).GetMultiForUpdate
	case actionSnapshotGet:
		snapshot, err := from.(*clerk.Txn).Snapshot(ctx)
		if err != nil {
			return false, err
		}
		get = snapshot.GetMulti
	default:
	}
	values, err := get(ctx, what.key)
	return err == nil && isUndecided(values[0].Bytes), err
}

// accompany uses the actor's keys through the other clerk, until ctx ends. It never touches a stamped key.
func (a *actor) accompany(ctx context.Context, d dice) {
	for sleep(ctx, between(d, a.companyGap/2, 3*a.companyGap/2)) == nil {
		var targets []target
		a.locked(func(*record) { targets = slices.Clone(a.targets) })
		targets = slices.DeleteFunc(targets, func(t target) bool {
			isFixedWrite := t.kind == actionPut || t.kind == actionAdd
			return t.inDoubt || !(isFixedWrite || (t.kind.reads() && a.company.writes()))
		})
		if len(targets) == 0 {
			return
		}
		done := access{span: span{from: a.now()}, key: oneOf(d, targets...).key}
		err := a.visitKey(ctx, a.clerkAt(!a.isFar), done.key)
		done.to = a.now()
		done.isWrite = a.company == companyPuts && !errors.Is(err, clerk.ErrAborted)
		a.locked(func(*record) { a.accesses = append(a.accesses, done) })
	}
}

// visitKey makes one call of the company.
func (a *actor) visitKey(ctx context.Context, through *clerk.Clerk, key string) error {
	readAs := func(kind actionKind, from source) error {
		_, err := read(ctx, from, target{kind: kind, key: key})
		return err
	}
	switch a.company {
	case companyGets:
		_, err := through.GetMulti(ctx, key)
		return err
	case companyScans:
		return through.View(ctx, func(s *clerk.Snapshot) error { return readAs(actionScan, s) })
	case companyReads:
		return through.Update(ctx, func(tx *clerk.Txn) error { return readAs(actionGet, tx) })
	case companyPuts:
		return through.Put(ctx, key, a.newValue())
	default:
		absent := a.keyOn(through.ShardOf(key)%uint32(a.shards)+1, "absent")
		return through.Update(ctx, func(tx *clerk.Txn) error {
			return errors.Join(tx.Put(key, []byte(undecidedValue)), tx.Expect(absent, []byte("present")))
		})
	}
}
