package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestBatchesAreBounded: the coordinator issues a limited number of timestamps per request.
func TestBatchesAreBounded(t *testing.T) {
	s := newTimestampBatcher(nil)
	s.open = &batch{callers: txn.TimestampsMax}
	_, _, err := s.do(t.Context(), 1)
	require.ErrorIs(t, err, ErrOverloaded)
}

func TestWatch(t *testing.T) {
	pause := backoff{min: 10 * time.Millisecond, max: 80 * time.Millisecond}
	w := &mapWatcher{}
	w.setAddresses(nil, []string{"a", "b", "c"})
	require.Equal(t, "a", w.next(0))
	require.Zero(t, w.ended("a", false, 0, pause, 0), "the next one is tried at once")
	require.Equal(t, "b", w.next(0))
	require.Equal(t, 5*time.Millisecond, w.ended("b", false, 0, pause, 0), "then with growing backoff")
	require.Equal(t, "c", w.next(0))
	require.Equal(t, 10*time.Millisecond, w.ended("c", false, 0, pause, 0))
	require.Equal(t, "a", w.next(0))

	require.False(t, w.heard("a", "", true, 0), "a replica that knows no primary is good enough")
	require.True(t, w.heard("a", "c", true, 0), "the primary is better")
	require.Zero(t, w.ended("a", true, 0, pause, 0))
	require.Equal(t, "c", w.next(0))
	w.ended("c", false, time.Second, pause, 0)
	require.Equal(t, "a", w.next(time.Second), "the primary is unreachable: return to the replica that responded")
	require.False(t, w.heard("a", "c", true, time.Second), "the watch stays there for a while")
	require.True(t, w.heard("a", "c", true, time.Second+primaryRetryDelay))
	w.ended("a", true, time.Second+primaryRetryDelay, pause, 0)
	require.Equal(t, "c", w.next(time.Second+primaryRetryDelay))
	w.ended("c", false, 4*time.Second, pause, 0)
	require.True(t, w.heard("a", "b", true, 4*time.Second), "another primary is tried at once")
	require.False(t, w.heard("b", "b", true, 4*time.Second))
}

// TestMapWatcherBreaksRedirectLoops: if two replicas redirect to each other, the watch backs off between its
// connections to them.
func TestMapWatcherBreaksRedirectLoops(t *testing.T) {
	pause := backoff{min: 10 * time.Millisecond, max: 80 * time.Millisecond}
	w := &mapWatcher{}
	w.setAddresses(nil, []string{"a", "b"})
	move := func() time.Duration {
		from := w.next(0)
		require.True(t, w.heard(from, map[string]string{"a": "b", "b": "a"}[from], true, 0))
		return w.ended(from, true, 0, pause, 0)
	}
	for range hopsMax {
		require.Zero(t, move())
	}
	for _, want := range []time.Duration{5, 10, 20, 40, 40} {
		require.Equal(t, want*time.Millisecond, move())
	}
	at := w.next(0)
	require.False(t, w.heard(at, at, true, 0), "it is the primary")
	require.Zero(t, move())
}

// TestMapWatcherLeavesAReplicaWithoutAPrimary: a replica that knows no primary for long may be cut off from its group, so the watch
// tries another one.
func TestMapWatcherLeavesAReplicaWithoutAPrimary(t *testing.T) {
	w := &mapWatcher{}
	w.setAddresses(nil, []string{"a", "b"})
	require.False(t, w.heard("a", "", true, time.Second))
	require.False(t, w.heard("a", "", true, time.Second+noPrimaryTimeout-1))
	require.True(t, w.heard("a", "", true, time.Second+noPrimaryTimeout))
	require.Equal(t, "b", w.next(time.Second+noPrimaryTimeout))
	require.False(t, w.heard("b", "", true, time.Second+noPrimaryTimeout), "that replica also gets the full timeout")
	require.False(t, w.heard("b", "b", true, time.Second+2*noPrimaryTimeout))
	require.False(t, w.heard("b", "", true, time.Second+3*noPrimaryTimeout), "it was the primary in between")
	require.True(t, w.heard("b", "", true, time.Second+4*noPrimaryTimeout))
	require.Equal(t, "a", w.next(time.Second+4*noPrimaryTimeout))
}

// TestMapWatcherLeavesAFormerMember: a former member reports the current members, and is no longer used. If none of
// them can be reached, the watch tries the next configured address, after a backoff.
func TestMapWatcherLeavesAFormerMember(t *testing.T) {
	pause := backoff{min: 10 * time.Millisecond, max: 80 * time.Millisecond}
	w := &mapWatcher{}
	w.setAddresses(nil, []string{"a", "b"})
	require.True(t, w.heard(w.next(0), "d", false, 0))
	require.Zero(t, w.ended("a", true, 0, pause, 0))
	require.Equal(t, "d", w.next(0), "the primary that it knows")
	w.ended("d", false, 0, pause, 0)
	require.Equal(t, "b", w.next(0), "it is unreachable, and a has no other address to offer")
	require.True(t, w.heard("b", "d", false, 0))
	require.Zero(t, w.ended("b", true, 0, pause, 0))
	require.Equal(t, "a", w.next(0), "d was tried already")
	var last time.Duration
	for range 9 {
		at := w.next(0)
		require.True(t, w.heard(at, "d", false, 0), "never")
		last = w.ended(at, true, 0, pause, 0)
	}
	require.Equal(t, 40*time.Millisecond, last, "the backoff grows")

	w.setAddresses([]string{"d", "e"}, []string{"a", "b"})
	require.Equal(t, "d", w.next(0))
	w.ended("d", false, 0, pause, 0)
	require.Equal(t, "e", w.next(0), "its successors")
	require.False(t, w.heard("e", "e", true, 0))

	require.True(t, w.heard("e", "", false, 0))
	require.Equal(t, "a", w.next(0), "a primary that reports that it is not a member is not used")
}

func TestMapWatcherPrefersCurrentMembers(t *testing.T) {
	w := &mapWatcher{}
	w.setAddresses(nil, []string{"x", "b"})
	w.setAddresses([]string{"a", "b"}, []string{"x", "b"})
	require.Equal(t, []string{"a", "b", "x"}, w.addresses)
}

// A replica that was removed while it was down does not know that, and names a primary that is gone.
func TestMapWatcherLeavesAReplicaWhosePrimaryStaysUnreachable(t *testing.T) {
	w := &mapWatcher{}
	w.setAddresses([]string{"gone", "stale"}, []string{"new"})
	now := time.Duration(0)
	for at := w.next(now); at != "new"; at = w.next(now) {
		require.Less(t, now, 2*noPrimaryTimeout)
		for at == "stale" && !w.heard(at, "gone", true, now) {
			now += time.Second
		}
		w.ended(at, at == "stale", now, backoff{min: time.Millisecond, max: time.Millisecond}, 0)
	}
}
