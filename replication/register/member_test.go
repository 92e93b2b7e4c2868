package register

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

// testGroup is three members on an in-memory network. Its slices are indexed by id - 1.
type testGroup struct {
	t       *testing.T
	options []Options
	members []*Member
	// isolated is the id of a member whose frames are dropped, or 0.
	isolated atomic.Uint32
}

// runGroup runs a test in virtual time.
func runGroup(t *testing.T, test func(t *testing.T, g *testGroup)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		g, network := &testGroup{t: t, members: make([]*Member, 3)}, memnet.New()
		addresses := map[uint32]string{1: "a:1", 2: "b:1", 3: "c:1"}
		for id := uint32(1); id <= 3; id++ {
			options := transport.Options{
				Cluster: [16]byte{1}, Dial: []grpc.DialOption{network.DialOption(addresses[id])},
				Pass: func(_, from, to uint32) bool { return g.isolated.Load() != from && g.isolated.Load() != to },
			}
			node, err := transport.New(options)
			require.NoError(t, err)
			listener, err := network.Listen(addresses[id])
			require.NoError(t, err)
			server := grpc.NewServer(options.ServerOptions()...)
			node.RegisterServer(server)
			go server.Serve(listener)
			t.Cleanup(func() {
				node.Close()
				server.Stop()
			})
			group, err := node.Group(transport.Local{Group: 1, Replica: id, Backend: Backend}, addresses)
			require.NoError(t, err)
			o := Options{Directory: t.TempDir(), Self: replication.ReplicaID(id), Members: []replication.ReplicaID{3, 1, 2}, Group: group}
			require.NoError(t, Create(o.Directory, o.Self, o.Members))
			g.options = append(g.options, o)
			g.open(int(id - 1))
		}
		test(t, g)
	})
}

func (g *testGroup) open(i int) {
	m, err := Open(g.options[i])
	require.NoError(g.t, err)
	g.t.Cleanup(func() { assert.NoError(g.t, m.Close()) })
	g.members[i] = m
}

func (g *testGroup) requireValue(i int, key, want string) {
	g.t.Helper()
	value, err := g.members[i].Get(within(g.t), key)
	require.NoError(g.t, err)
	require.Equal(g.t, want, string(value))
}

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func TestWritesSurviveARestartOfAllMembers(t *testing.T) {
	runGroup(t, func(t *testing.T, g *testGroup) {
		require.NoError(t, g.members[2].Put(within(t), "deleted", []byte("old")))
		require.NoError(t, g.members[2].Close())
		var all sync.WaitGroup
		for i := range 50 {
			all.Go(func() { assert.NoError(t, g.members[i%2].Put(within(t), fmt.Sprint(i), fmt.Append(nil, "value ", i))) })
		}
		all.Wait()
		require.NoError(t, g.members[0].Put(within(t), "empty", nil))
		require.NoError(t, g.members[0].Delete(within(t), "deleted"))
		require.NoError(t, g.members[0].Close())
		require.NoError(t, g.members[1].Close())
		g.open(1)
		g.open(2) // it has missed the writes
		for i := range 50 {
			g.requireValue(2, fmt.Sprint(i), fmt.Sprint("value ", i))
		}
		g.requireValue(2, "empty", "")
		for _, key := range []string{"deleted", "never written"} {
			_, err := g.members[2].Get(within(t), key)
			require.ErrorIs(t, err, ErrNotFound)
		}
	})
}

func TestRetryAfterAnUnknownOutcome(t *testing.T) {
	runGroup(t, func(t *testing.T, g *testGroup) {
		value := []byte("first")
		w, err := g.members[0].Prepare(within(t), "k", value)
		require.NoError(t, err)
		clear(value) // the Write has its own copy
		g.isolated.Store(1)
		err = g.members[0].Put(within(t), "k", []byte("never"))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.True(t, replication.DidNotHappen(err))
		err = g.members[0].Store(within(t), w)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.False(t, replication.DidNotHappen(err))
		require.Empty(t, g.members[0].waiting)

		var unknown *UnknownOutcomeError
		require.ErrorAs(t, err, &unknown)
		saved, err := unknown.Write.MarshalBinary()
		require.NoError(t, err)
		var retry Write
		require.NoError(t, retry.UnmarshalBinary(saved))
		require.NoError(t, g.members[1].Store(within(t), retry))
		g.requireValue(2, "k", "first")
		require.NoError(t, g.members[2].Put(within(t), "k", []byte("second")))
		time.AfterFunc(time.Second, func() { g.isolated.Store(0) })
		require.NoError(t, g.members[0].Store(within(t), retry), "it is retransmitted")
		g.requireValue(0, "k", "second")
	})
}

func TestCloseEndsCallsInFlightAndWaiting(t *testing.T) {
	runGroup(t, func(t *testing.T, g *testGroup) {
		g.isolated.Store(1)
		value := make([]byte, ValueBytesMax)
		var all sync.WaitGroup
		for range 10 {
			all.Go(func() { assert.ErrorIs(t, g.members[0].Put(t.Context(), "k", value), replication.ErrClosed) })
		}
		synctest.Wait()
		require.Len(t, g.members[0].waiting, inFlightBytesMax/ValueBytesMax-1)
		require.NoError(t, g.members[0].Close())
		all.Wait()
	})
}

func TestDiskFailureStopsOnlyItsMember(t *testing.T) {
	runGroup(t, func(t *testing.T, g *testGroup) {
		require.NoError(t, g.members[0].storage.db.Close())
		require.NoError(t, g.members[2].Close())
		ctx := within(t)
		require.ErrorIs(t, g.members[1].Put(ctx, "k", nil), replication.ErrOutcomeUnknown, "a failed write is not acknowledged")
		require.ErrorIs(t, g.members[0].Err(), replication.ErrClosed)
		require.ErrorContains(t, g.members[0].Err(), databaseName)
		g.open(2)
		require.NoError(t, g.members[1].Put(within(t), "k", nil))
	})
}

func TestMemberOfAnotherGroupDoesNotCount(t *testing.T) {
	runGroup(t, func(t *testing.T, g *testGroup) {
		require.NoError(t, g.members[0].Close())
		o := &g.options[0]
		o.Directory, o.Members = t.TempDir(), []replication.ReplicaID{1, 2}
		require.NoError(t, Create(o.Directory, o.Self, o.Members))
		g.open(0)
		require.ErrorIs(t, g.members[0].Put(within(t), "k", nil), context.DeadlineExceeded)
	})
}

func TestInvalidArguments(t *testing.T) {
	for _, members := range [][]replication.ReplicaID{nil, {2, 3}, {0, 1}, {1, 2, 2}} {
		require.ErrorIs(t, Create(t.TempDir(), 1, members), ErrInvalid, "%v", members)
	}
	_, err := Open(Options{Self: 1, Members: []replication.ReplicaID{1}})
	require.ErrorIs(t, err, ErrInvalid)
	runGroup(t, func(t *testing.T, g *testGroup) {
		m, key, value := g.members[0], strings.Repeat("k", KeyBytesMax), strings.Repeat("v", ValueBytesMax)
		require.ErrorIs(t, m.Put(within(t), "", nil), ErrInvalid)
		require.ErrorIs(t, m.Store(within(t), Write{}), ErrInvalid)
		require.ErrorIs(t, m.Delete(within(t), key+"k"), replication.ErrTooLarge)
		require.ErrorIs(t, m.Put(within(t), key, []byte(value+"v")), replication.ErrTooLarge)
		require.NoError(t, m.Put(within(t), key, []byte(value)))
		g.requireValue(1, key, value)
	})
}

func TestOpenRejectsUnusableDirectories(t *testing.T) {
	runGroup(t, func(t *testing.T, g *testGroup) {
		o := g.options[0]
		path := filepath.Join(o.Directory, databaseName)
		requireError := func(o Options, want error) {
			t.Helper()
			_, err := Open(o)
			require.ErrorIs(t, err, want)
		}
		old, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, g.members[2].Close()) // so that member 1 is in the majority
		require.NoError(t, g.members[0].Put(within(t), "k", []byte("precious")))
		requireError(o, ErrInUse)
		require.NoError(t, g.members[0].Close())
		other := o
		other.Self = 2
		requireError(other, ErrIdentity)
		other.Self, other.Members = 1, []replication.ReplicaID{1}
		requireError(other, ErrIdentity)

		current, err := os.ReadFile(path)
		require.NoError(t, err)
		for _, content := range [][]byte{old, bytes.ReplaceAll(current, []byte("precious"), []byte("previous")), current[:5000], nil} {
			require.NoError(t, os.WriteFile(path, content, 0o600))
			requireError(o, ErrCorrupt)
		}
		require.NoError(t, os.Remove(path))
		requireError(o, ErrNoState)
		require.ErrorIs(t, Create(o.Directory, o.Self, o.Members), fs.ErrExist, "the directory shows that it had a database")
	})
}
