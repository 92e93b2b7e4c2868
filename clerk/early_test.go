package clerk

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// stamped is a shard that records the timestamps of the attempts.
type stamped struct {
	*fake
	overtake bool        // somebody else writes an object just before it is read
	refuse   []pb.Reason // for the next attempts
	attempts []uint64
}

func startStamped(t *testing.T) (*stamped, *Clerk) {
	s := &stamped{fake: &fake{}}
	s.shard = s.serve
	return s, dialFake(t, s.fake)
}

// serve is called with the fake's lock.
func (s *stamped) serve(request *pb.Request) *pb.Response {
	commit := request.GetCommitOnePhase()
	if commit == nil {
		value := &pb.Value{Present: true}
		if s.overtake {
			s.last++
			value.Version = s.last
		}
		return &pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: []*pb.Value{value}}}}
	}
	attempt := commit.GetTransaction().GetAttempt()
	s.attempts = append(s.attempts, attempt.GetTimestamp())
	if len(s.refuse) > 0 {
		reason := s.refuse[0]
		s.refuse = s.refuse[1:]
		return verdictOn(request, pb.Status_STATUS_REFUSED, reason, attempt)
	}
	return verdictOn(request, pb.Status_STATUS_COMMITTED, 0, attempt)
}

func (s *stamped) issued() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// change reads and writes an object. It reports whether the timestamp was asked for before the commit.
func (s *stamped) change(t *testing.T, c *Clerk, oid string) (early bool) {
	t.Helper()
	before := s.issued()
	require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
		_, err := tx.Get(t.Context(), oid)
		synctest.Wait()
		early = s.issued() > before
		return errors.Join(err, tx.Put(oid, nil))
	}))
	return early
}

// TestTimestampBesideTheFirstRead: it is asked for before the commit, once for each transaction.
func TestTimestampBesideTheFirstRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStamped(t)
		require.True(t, s.change(t, c, "a"))
		tx := c.Begin()
		for _, oid := range []string{"a", "b"} {
			_, err := tx.Get(t.Context(), oid)
			require.NoError(t, err)
			synctest.Wait()
			require.Equal(t, uint64(2), s.issued())
		}
		_, err := tx.Commit(t.Context())
		require.NoError(t, err)
		require.NoError(t, c.Put(t.Context(), "a", nil))
		require.Equal(t, []uint64{1, 2, 3}, s.attempts)
	})
}

// TestTimestampIsOfThisRun: it is never one that was issued before this run of the function began, even if no other has used
// that one. Otherwise a later transaction could be ordered before one that its caller has seen.
func TestTimestampIsOfThisRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStamped(t)
		for _, end := range []func(*Txn) error{
			func(*Txn) error { return ErrClosed },
			func(tx *Txn) error { tx.Abort(); return ErrClosed },
		} {
			require.ErrorIs(t, c.Update(t.Context(), func(tx *Txn) error {
				_, err := tx.Get(t.Context(), "a")
				return errors.Join(err, end(tx))
			}), ErrClosed)
		}
		require.Empty(t, s.attempts)
		s.refuse = []pb.Reason{pb.Reason_REASON_STALE_READ, pb.Reason_REASON_CONFLICT_WITH_PREPARED}
		var before []uint64
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			before = append(before, s.issued())
			_, err := tx.Get(t.Context(), "a")
			return err
		}))
		require.Len(t, s.attempts, 3)
		for run, timestamp := range s.attempts {
			require.Greater(t, timestamp, before[run])
		}
	})
}

// TestTimestampAboveWhatWasRead: if another transaction wrote the object after the timestamp was issued, another one is used, and the
// shard gets no attempt that it would have to refuse.
func TestTimestampAboveWhatWasRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStamped(t)
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			_, err := tx.Get(t.Context(), "a")
			synctest.Wait()
			s.overtake = true
			_, later := tx.Get(t.Context(), "b")
			return errors.Join(err, later)
		}))
		require.Equal(t, []uint64{3}, s.attempts, "1 is below the version that was read, 2")
	})
}

// TestTimestampOfASlowFunction: the timestamp is from after the function.
func TestTimestampOfASlowFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStamped(t)
		var after uint64
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			_, err := tx.Get(t.Context(), "a")
			time.Sleep(prefetchAgeMax + 1)
			after = s.issued()
			return err
		}))
		require.Len(t, s.attempts, 1)
		require.Greater(t, s.attempts[0], after)
	})
}

// TestTimestampsOfContendedObjects: after a refusal, the next attempt has a timestamp from after it. Where that happens again
// and again, few transactions ask early; when it happens no more, all do.
func TestTimestampsOfContendedObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStamped(t)
		changes := func(oid string, reasons ...pb.Reason) (early int) {
			for range 1000 {
				s.refuse = reasons
				if s.change(t, c, oid) {
					early++
				}
			}
			return early
		}
		s.refuse = []pb.Reason{pb.Reason_REASON_READ_BY_LATER}
		require.True(t, s.change(t, c, "a"))
		require.Equal(t, []uint64{1, 2}, s.attempts)
		require.Less(t, changes("a", pb.Reason_REASON_READ_BY_LATER), 50)
		require.Equal(t, 1000, changes("b"), "another object")
		for changes("a") < 1000 {
		}
	})
}
