package sequential

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// cell is the state of a key. The zero value is an absent key.
type cell struct {
	present bool
	value   string
	expires bool
}

func (c cell) asValue() clerk.Value { return clerk.Value{Present: c.present, Bytes: []byte(c.value)} }

// state is the content of the store.
type state struct {
	cells map[string]cell
	rows  map[string]int  // the ID of each row, by its unique name
	nodes map[string]bool // the paths of the root's children
}

func newState() state {
	return state{cells: map[string]cell{}, rows: map[string]int{}, nodes: map[string]bool{}}
}

// keysIn returns the existing keys of a range, in scan order.
func (s state) keysIn(within clerk.Range, options clerk.ScanOptions) []string {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(s.cells)), func(key string) bool {
		return !s.cells[key].present || !within.Contains(key)
	})
	if options.Reverse {
		slices.Reverse(keys)
	}
	return keys[:min(len(keys), cmp.Or(options.Limit, len(keys)))]
}

// transaction is the model of a Txn. Its state includes its own writes.
type transaction struct {
	state
	before   state
	expected map[string]cell
	replaced map[string]bool // by a put or delete, so that an invalid operation fails at once
	bounded  map[string]bool
	// faults has the first invalid operation on each stored value. It shows when the key is read, or at the commit.
	faults map[string]error
}

func newTransaction(before state) *transaction {
	return &transaction{
		state:  state{cells: maps.Clone(before.cells), rows: maps.Clone(before.rows), nodes: maps.Clone(before.nodes)},
		before: before, expected: map[string]cell{}, replaced: map[string]bool{}, bounded: map[string]bool{},
		faults: map[string]error{},
	}
}

func (t *transaction) read(key string) (cell, error) {
	if t.replaced[key] {
		return t.cells[key], nil
	}
	return t.cells[key], t.faults[key]
}

// replace is a put or delete. It discards the key's earlier operations, unless one of them has bounds.
func (t *transaction) replace(key string, c cell) error {
	if !t.replaced[key] && !t.bounded[key] {
		delete(t.faults, key)
	}
	t.replaced[key] = true
	t.cells[key] = c
	return nil
}

func (t *transaction) setIfAbsent(key string, c cell) error {
	t.cells[key] = cmp.Or(t.cells[key], c)
	return nil
}

func (t *transaction) setValue(key, value string) error {
	t.cells[key] = cell{present: true, value: value, expires: t.cells[key].expires}
	return nil
}

// compute returns the result of an arithmetic operation. On an absent key, that is its argument.
func (t *transaction) compute(key string, n int64, combine func(a, b int64) int64) (int64, error) {
	c := t.cells[key]
	if !c.present {
		return n, nil
	}
	number, err := strconv.ParseInt(c.value, 10, 64)
	if err != nil {
		return 0, &clerk.UnfitError{OID: key, Found: []byte(c.value)}
	}
	return combine(number, n), nil
}

func sum(a, b int64) int64 { return a + b }

// arithmetic is Add, Max or Min, or AddBounded if bounds is not nil.
func (t *transaction) arithmetic(key string, n int64, combine func(a, b int64) int64, bounds *txn.Bounds) error {
	result, err := t.compute(key, n, combine)
	if bounds != nil {
		t.bounded[key] = true
		if err == nil && (result < bounds.Lower || result > bounds.Upper) {
			err = &clerk.BoundsError{OID: key, Sum: result}
		}
	}
	if err != nil && t.replaced[key] {
		return err
	}
	if err != nil && t.faults[key] == nil {
		t.faults[key] = err
	}
	return t.setValue(key, strconv.FormatInt(result, 10))
}

func (t *transaction) expect(key string, c cell) error {
	c.expires = t.before.cells[key].expires // a condition ignores it
	if earlier, again := t.expected[key]; again && earlier != c {
		return clerk.ErrCondition
	}
	t.expected[key] = c
	return nil
}

// outcome returns the error of Update for a function that has returned failure.
func (t *transaction) outcome(failure error) error {
	if failure != nil && !errors.Is(failure, clerk.ErrBounds) && !errors.Is(failure, clerk.ErrUnfit) {
		return failure
	}
	for _, key := range slices.Sorted(maps.Keys(t.expected)) {
		if found := t.before.cells[key]; found != t.expected[key] {
			return &clerk.ConditionError{OID: key, Found: found.asValue()}
		}
	}
	if failure != nil || len(t.faults) == 0 {
		return failure
	}
	return t.faults[slices.Min(slices.Collect(maps.Keys(t.faults)))]
}
