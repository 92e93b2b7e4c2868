package clerk

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk/internal/workset"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// TestExpect: a transaction commits only if its conditions hold, with or without other operations. The error contains
// the actual value.
func TestExpect(t *testing.T) {
	for name, test := range map[string]struct {
		oid   string
		value []byte
		found *Value // nil if the condition holds
		text  string
	}{
		"the value":           {oid: "a", value: []byte("1")},
		"no value":            {oid: "none"},
		"an empty value":      {oid: "empty", value: []byte{}},
		"another":             {oid: "a", value: []byte("2"), found: &Value{Present: true, Bytes: []byte("1")}, text: `"a" is "1"`},
		"absent":              {oid: "none", value: []byte("2"), found: &Value{}, text: `"none" is absent`},
		"present":             {oid: "a", found: &Value{Present: true, Bytes: []byte("1")}, text: `"a" is "1"`},
		"empty is not absent": {oid: "empty", found: &Value{Present: true, Bytes: []byte{}}, text: `"empty" is ""`},
		"absent is not empty": {oid: "none", value: []byte{}, found: &Value{}, text: `"none" is absent`},
		"a large value":       {oid: "large", found: &Value{Present: true, Bytes: make([]byte, 1000)}, text: `"large" is "\x00`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, c := startStore(t)
				s.put("a", "1")
				s.put("empty", "")
				s.put("large", string(make([]byte, 1000)))
				var seen []Committed
				c.options.Hooks.Committed = func(committed Committed) { seen = append(seen, committed) }
				expect := func(tx *Txn) error { return tx.Expect(test.oid, test.value) }
				put := func(tx *Txn) error { return errors.Join(expect(tx), tx.Put(test.oid, []byte("new"))) }
				for _, update := range []func(*Txn) error{expect, put} {
					err := c.Update(t.Context(), update)
					if test.found == nil {
						require.NoError(t, err)
						continue
					}
					var wrong *ConditionError
					require.ErrorAs(t, err, &wrong)
					require.Equal(t, ConditionError{OID: test.oid, Found: *test.found}, *wrong)
					require.ErrorIs(t, err, ErrCondition)
					require.ErrorIs(t, err, ErrAborted)
					require.ErrorContains(t, err, test.text)
					require.Less(t, len(err.Error()), 600)
					require.NotEqual(t, "new", string(s.objects[test.oid].value))
				}
				if test.found == nil {
					require.Equal(t, "new", string(s.objects[test.oid].value))
					require.Equal(t, []txn.Condition{{OID: test.oid, Present: test.value != nil, Value: test.value}}, seen[1].Conditions)
				}
				require.Len(t, s.commits, 2, "each is tried once")
			})
		})
	}
}

// TestCompareAndSet writes, creates and deletes, with one request to the shard.
func TestCompareAndSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		require.NoError(t, c.CompareAndSet(t.Context(), "a", nil, []byte("1")))
		before := s.requests()
		require.NoError(t, c.CompareAndSet(t.Context(), "a", []byte("1"), []byte("2")))
		require.Equal(t, before+1, s.requests())
		require.ErrorIs(t, c.CompareAndSet(t.Context(), "a", []byte("1"), []byte("3")), ErrCondition)
		require.ErrorIs(t, c.CompareAndSet(t.Context(), "a", nil, []byte("3")), ErrCondition)
		require.Equal(t, "2", string(s.objects["a"].value))
		require.NoError(t, c.CompareAndSet(t.Context(), "a", []byte("2"), nil))
		require.Empty(t, s.objects)
		require.ErrorIs(t, c.CompareAndSet(t.Context(), "", nil, nil), txn.ErrLimit)
	})
}

// TestSpuriousConditionFailureIsRetried: a shard rejects a condition and an atomic operation because of values that
// never committed. The clerk retries instead of returning an error.
func TestSpuriousConditionFailureIsRetried(t *testing.T) {
	for _, reason := range []pb.Reason{pb.Reason_REASON_CONDITION, pb.Reason_REASON_UNFIT} {
		synctest.Test(t, func(t *testing.T) {
			s, c := startStore(t)
			s.refuse = []pb.Reason{reason, reason}
			require.NoError(t, c.Update(t.Context(), func(tx *Txn) error { return errors.Join(tx.Expect("a", nil), tx.Add("b", 1)) }))
			require.Len(t, s.commits, 3)
			require.Equal(t, "1", string(s.objects["b"].value))

			s.refuse = []pb.Reason{reason}
			tx := c.Begin()
			require.NoError(t, errors.Join(tx.Expect("a", nil), tx.Add("b", 1)))
			_, err := tx.Commit(t.Context())
			require.NoError(t, err, "without Update, the clerk resends the commit")
			require.Equal(t, "2", string(s.objects["b"].value))
		})
	}
}

// TestConditionAfterAStaleRead: another transaction changed both a key that the function read and the key of its
// condition. The failed condition then proves nothing, and the function is retried.
func TestConditionAfterAStaleRead(t *testing.T) {
	for name, update := range map[string]func(tx *Txn, limit string) error{
		"condition": func(tx *Txn, limit string) error { return tx.Expect("same", []byte(limit)) },
		"change": func(tx *Txn, limit string) error {
			return errors.Join(tx.Append("same", []byte("x")), tx.Add("same", 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, c := startStore(t)
				s.put("limit", "1")
				s.put("same", "1")
				runs := 0
				err := c.Update(t.Context(), func(tx *Txn) error {
					limit, err := tx.Get(t.Context(), "limit")
					if runs++; runs == 1 {
						s.mu.Lock()
						s.put("limit", "2")
						s.put("same", "2")
						s.mu.Unlock()
					}
					if string(limit) == "2" {
						return err
					}
					return errors.Join(err, update(tx, string(limit)))
				})
				require.NoError(t, err)
				require.Equal(t, 2, runs)
			})
		})
	}
}

// TestConditionFailureCannotBeDiagnosed: if the key cannot be read after a rejection, the transaction is still reported
// as aborted.
func TestConditionFailureCannotBeDiagnosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		s.put("a", "1")
		s.shard = func(request *pb.Request) *pb.Response {
			if request.GetSnapshot() != nil {
				return nil
			}
			return s.serve(request)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := c.CompareAndSet(ctx, "a", nil, nil)
		require.ErrorIs(t, err, ErrAborted)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, ErrOutcomeUnknown)
		require.ErrorContains(t, err, `condition failed on ["a"]`)
	})
}

// TestConditionsOverShards: each shard receives its own conditions, even if it has no reads or writes.
func TestConditionsOverShards(t *testing.T) {
	current := halves()
	all := workset.Content{
		Conditions: []txn.Condition{{OID: "a"}, {OID: "b"}, {OID: "c"}, {OID: "d"}},
		Writes:     []txn.WriteEntry{{OID: "a", Kind: txn.Delete}},
	}
	synctest.Test(t, func(t *testing.T) {
		f := &fake{maps: make(chan *pb.ShardMap, 1)}
		f.maps <- current
		c := dialFake(t, f)
		time.Sleep(time.Second)
		parts, seen := all.Split(c.router.Map()), 0
		require.Len(t, parts, 2)
		for _, part := range parts {
			for _, condition := range part.Conditions {
				require.Equal(t, uint32(part.Shard), c.ShardOf(condition.OID))
				seen++
			}
		}
		require.Equal(t, len(all.Conditions), seen)
	})
}
