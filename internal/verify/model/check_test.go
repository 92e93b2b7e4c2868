package model

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/stamplog"
	"github.com/viewline/viewline/txn"
)

const testKey = "cne"

// commitStep records a transaction that is a second apart from all others.
func commitStep(w *Workload, do func(*run)) {
	time.Sleep(time.Second)
	r := &run{record: record{start: time.Now(), ts: txn.TimestampAt(uint64(time.Now().UnixMilli()))}}
	do(r)
	w.finish(&r.record, nil)
	time.Sleep(time.Second)
}

// commitValues records a transaction that puts each of the values in turn.
func commitValues(w *Workload, ttl time.Duration, values ...string) {
	commitStep(w, func(r *run) {
		for _, value := range values {
			r.addWrite("put", value, func(s *state) { s.set(testKey, value, s.after(ttl)) })
		}
	})
}

func TestARejectionMustHaveBeenTrueDuringItsCall(t *testing.T) {
	bounds := txn.Bounds{Upper: 5}
	sum := func(n int64) error { return &clerk.BoundsError{OID: testKey, Sum: n, Bounds: bounds} }
	found := func(value string) error {
		return &clerk.ConditionError{OID: testKey, Found: clerk.Value{Present: value != "", Bytes: []byte(value)}}
	}
	for name, test := range map[string]struct {
		err     error
		wasTrue bool
	}{
		"sum at the start":           {sum(21), true},
		"sum during the call":        {sum(41), true},
		"sum before the call":        {sum(11), false},
		"sum after the call":         {sum(51), false},
		"sum within a transaction":   {sum(31), false},
		"sum within the bounds":      {sum(3), false},
		"other bounds":               {&clerk.BoundsError{OID: testKey, Sum: 21}, false},
		"bounds without a key":       {clerk.ErrBounds, false},
		"value at the start":         {found("20"), true},
		"expired value":              {found(""), true},
		"value before the call":      {found("10"), false},
		"value after the call":       {found("50"), false},
		"expected value":             {found("2"), false},
		"key without a condition":    {&clerk.ConditionError{OID: "an"}, false},
		"contradiction of one value": {clerk.ErrCondition, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := New(Options{})
			commitValues(w, 0, "10")
			commitValues(w, 0, "20")
			start := time.Now()
			commitValues(w, 0, "30", "40")
			commitValues(w, time.Millisecond, "2")
			r := &run{expected: map[string][]string{testKey: {describeValue(true, "2")}}}
			r.addBoundedStep(testKey, 1, bounds)
			r.keySteps = r.steps
			w.noteRejection(r, start, test.err)
			commitValues(w, 0, "50")
			if test.wasTrue {
				require.NoError(t, w.Check(), name)
			} else {
				require.ErrorContains(t, w.Check(), "never true", name)
			}
		})
	}
}

func TestAQuotaMustKeepItsLimitAndItsWindow(t *testing.T) {
	const window = time.Minute
	bounds := txn.Bounds{Upper: 1}
	request := func(r *run) {
		r.addSetIfAbsentStep(testKey, "0", window)
		r.addBoundedStep(testKey, 1, bounds)
		r.keySteps = r.steps
	}
	// check returns the verdict on a second request after a pause.
	check := func(pause time.Duration, admitted bool) (err error) {
		synctest.Test(t, func(*testing.T) {
			w := New(Options{})
			commitStep(w, request)
			time.Sleep(pause)
			commitStep(w, func(*run) {})
			if admitted {
				commitStep(w, request)
			} else {
				r := &run{}
				request(r)
				w.noteRejection(r, time.Now(), &clerk.BoundsError{OID: testKey, Sum: 2, Bounds: bounds})
			}
			err = w.Check()
		})
		return err
	}
	require.NoError(t, check(0, false))
	require.NoError(t, check(window, true))
	require.ErrorContains(t, check(0, true), "differs from the model")
	require.ErrorContains(t, check(window, false), "never true")
}

func TestTheFollowerMustReceiveACommittedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(Options{})
		commitStep(w, func(r *run) { r.entries = []string{"entry"} })
		require.ErrorContains(t, w.Check(), "the follower missed")
		w.follower.Received = []stamplog.Entry{{Key: stampedLog.Key(w.records[0].ts, 0), Value: "entry"}}
		require.NoError(t, w.Check())
	})
}

// changingReader returns another value for its first get than for all others.
type changingReader struct{ hasRead atomic.Bool }

func (c *changingReader) Get(context.Context, string) ([]byte, error) {
	if c.hasRead.Swap(true) {
		return []byte("new"), nil
	}
	return []byte("old"), nil
}

func (c *changingReader) GetMulti(ctx context.Context, keys ...string) ([]clerk.Value, error) {
	value, err := c.Get(ctx, keys[0])
	return []clerk.Value{{Present: true, Bytes: value}}, err
}

// Scan fails, so that the test draws other goroutines.
func (*changingReader) Scan(context.Context, clerk.Range, clerk.ScanOptions) iter.Seq2[clerk.Object, error] {
	return func(yield func(clerk.Object, error) bool) { yield(clerk.Object{}, clerk.ErrScan) }
}

func TestTheReadOfEveryGoroutineIsJudged(t *testing.T) {
	for _, isStable := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := New(Options{})
			commitValues(w, 0, "new")
			commitStep(w, func(r *run) {
				r.w = w
				r.mix = &mix{keys: []string{testKey}}
				for err := clerk.ErrScan; err != nil; err = r.readTogether(t.Context()) {
					reader := &changingReader{}
					reader.hasRead.Store(isStable)
					r.reader = reader
					r.steps = nil
				}
			})
			require.Equal(t, isStable, w.Check() == nil)
		})
	}
}
