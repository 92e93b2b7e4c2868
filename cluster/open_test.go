package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// storeTest opens stores on one in-memory network.
type storeTest struct {
	*testing.T
	ctx       context.Context
	network   *memnet.Network
	directory string
}

func withStores(t *testing.T, test func(s *storeTest)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		test(&storeTest{T: t, ctx: ctx, network: memnet.New(), directory: filepath.Join(tempdir.New(t), "a store")})
	})
}

func (s *storeTest) tryOpen(listen string) (*cluster.Store, error) {
	store, err := cluster.Open(s.ctx, s.directory, cluster.OpenOptions{Listen: listen, Network: s.network})
	if err == nil {
		s.Cleanup(func() { require.NoError(s, store.Close()) })
	}
	return store, err
}

func (s *storeTest) open(listen string) *cluster.Store {
	s.Helper()
	store, err := s.tryOpen(listen)
	require.NoError(s, err)
	return store
}

// count opens the store, writes its n-th key, reads the earlier ones, and closes it.
func (s *storeTest) count(listen string, n byte) {
	s.Helper()
	began := time.Now()
	store := s.open(listen)
	require.NoError(s, store.Clerk().Put(s.ctx, string([]byte{'k', n}), []byte("v")))
	require.Less(s, time.Since(began), time.Second, "until the first write")
	for i := byte(1); i < n; i++ {
		_, err := store.Clerk().Get(s.ctx, string([]byte{'k', i}))
		require.NoError(s, err)
	}
	require.NoError(s, store.Close())
}

// files returns the content of every file in the store's directory.
func (s *storeTest) files() map[string]string {
	files := map[string]string{}
	require.NoError(s, filepath.WalkDir(s.directory, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		files[path] = string(content)
		return err
	}))
	return files
}

func TestOpenReopensAtAnyAddress(t *testing.T) {
	withStores(t, func(s *storeTest) {
		for i, listen := range []string{"", "", "127.0.0.1:9001", "127.0.0.1:9001", "127.0.0.1:9002", "127.0.0.1:9001"} {
			s.count(listen, byte(i+1))
		}
		config, err := cluster.ReadNodeConfig(filepath.Join(s.directory, "shard-1-1", cluster.NodeFile))
		require.NoError(s, err)
		require.Equal(s, "127.0.0.1:9001", config.Address(), "viewline node can run it")
	})
}

func TestOpenNeverConnectsToAFormerAddress(t *testing.T) {
	withStores(t, func(s *storeTest) {
		s.count("127.0.0.1:9001", 1)
		s.count("127.0.0.1:9002", 2)
		var connections atomic.Int32
		for _, former := range []string{"127.0.0.1:9001", "127.0.0.1:9002"} {
			listener, err := s.network.Listen(former)
			require.NoError(s, err)
			defer listener.Close()
			go func() {
				for connection, err := listener.Accept(); err == nil; connection, err = listener.Accept() {
					connections.Add(1)
					connection.Close()
				}
			}()
		}
		s.count("127.0.0.1:9003", 3)
		require.Zero(s, connections.Load())
	})
}

func TestOpenWithAnEndedContextCreatesNothing(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	directory := filepath.Join(t.TempDir(), "store")
	_, err := cluster.Open(ctx, directory, cluster.OpenOptions{})
	require.ErrorIs(t, err, context.Canceled)
	require.NoDirExists(t, directory)
}

// A context that ends stops Open at any stage of a creation or of a move to another address.
func TestOpenContinuesAfterAnInterruption(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withStores(t, func(s *storeTest) {
		interrupted := 0
		for i, micros := range []time.Duration{1, 0, 500, 1000, 1500, 2500, 5000, 20_000, 50_000, 400_000} {
			ctx, cancel := context.WithTimeout(s.ctx, micros*time.Microsecond)
			store, err := cluster.Open(ctx, s.directory, cluster.OpenOptions{Network: s.network})
			cancel()
			if err == nil {
				require.NoError(s, store.Clerk().Put(s.ctx, "outlives", []byte("its context")))
				require.NoError(s, store.Close())
			} else {
				require.ErrorIs(s, err, context.DeadlineExceeded)
				interrupted++
			}
			s.count("", byte(i+1))
		}
		require.Greater(s, interrupted, 2)
	})
}

// Each prefix of the files that a creation writes is what a crash leaves.
func TestOpenCompletesAnInterruptedCreation(t *testing.T) {
	testutil.SkipUnlessFull(t)
	written := []string{
		"STANDALONE", "cluster-id", "coordinator-1/data/LOCK", "coordinator-1/data/IDENTITY", "coordinator-1/data/UNSTARTED", "coordinator-1/node.toml",
		"shard-1-1/data/LOCK", "shard-1-1/data/IDENTITY", "shard-1-1/data/UNSTARTED", "shard-1-1/node.toml", "cluster-initialised",
	}
	for next := range written {
		withStores(t, func(s *storeTest) {
			layout, err := config.LayoutOn(s.network, s.directory, 1, 1, 1)
			require.NoError(s, err)
			layout.ShareNodes()
			layout.Memory = config.MemoryAuto
			_, err = cluster.Initialise(layout)
			require.NoError(s, err)
			require.NoError(s, os.WriteFile(filepath.Join(s.directory, written[0]), nil, 0o600))
			require.Len(s, s.files(), len(written))
			for _, name := range written[next:] {
				require.NoError(s, os.Remove(filepath.Join(s.directory, name)))
			}
			if next == 0 {
				require.NoError(s, os.RemoveAll(s.directory))
				require.NoError(s, os.Mkdir(s.directory, 0o700))
			}
			if filepath.Base(written[next]) != "LOCK" {
				require.NoError(s, os.WriteFile(filepath.Join(s.directory, written[next]+".new"), []byte("torn"), 0o600))
			}
			s.count("127.0.0.1:9001", 1)
		})
	}
}

func TestOpenRefusesAndChangesNothing(t *testing.T) {
	remove := func(names ...string) func(s *storeTest) {
		return func(s *storeTest) {
			s.count("", 1)
			for _, name := range names {
				require.NoError(s, os.RemoveAll(filepath.Join(s.directory, name)))
			}
		}
	}
	for name, c := range map[string]struct {
		prepare func(s *storeTest)
		want    string
	}{
		"a replica is missing":        {remove("shard-1-1"), "data directory is missing"},
		"and the record of creation":  {remove("shard-1-1", "cluster-initialised"), "data directory is missing"},
		"a data directory is missing": {remove("shard-1-1/data"), "IDENTITY does not exist"},
		"a log is missing":            {remove("shard-1-1/data/replica.db"), "the directory has no log"},
		"foreign files": {func(s *storeTest) {
			require.NoError(s, os.MkdirAll(s.directory, 0o700))
			require.NoError(s, os.WriteFile(filepath.Join(s.directory, "notes.txt"), nil, 0o600))
		}, "contains notes.txt"},
		"made by init": {func(s *storeTest) {
			layout, err := config.LayoutOn(s.network, s.directory, 1, 1, 1)
			require.NoError(s, err)
			_, err = cluster.Initialise(layout)
			require.NoError(s, err)
		}, "was created by viewline init"},
		"the address is in use": {func(s *storeTest) {
			s.count("", 1)
			listener, err := s.network.Listen("127.0.0.1:9001")
			require.NoError(s, err)
			s.Cleanup(func() { listener.Close() })
		}, "in use"},
	} {
		t.Run(name, func(t *testing.T) {
			withStores(t, func(s *storeTest) {
				c.prepare(s)
				before := s.files()
				_, err := s.tryOpen("127.0.0.1:9001")
				require.ErrorContains(s, err, c.want)
				require.True(s, maps.Equal(before, s.files()), "a file has changed")
			})
		})
	}
}

func TestOpenReportsADamagedLog(t *testing.T) {
	withStores(t, func(s *storeTest) {
		s.count("", 1)
		segments, err := filepath.Glob(filepath.Join(s.directory, "shard-1-1", "data", "segment-*"))
		require.NoError(s, err)
		require.NoError(s, os.Truncate(segments[0], 600))
		_, err = s.tryOpen("")
		require.ErrorContains(s, err, "damaged")
		require.NoError(s, s.ctx.Err(), "it does not wait for other replicas")
	})
}

func TestADirectoryIsOpenedOnce(t *testing.T) {
	withStores(t, func(s *storeTest) {
		require.NoError(s, os.MkdirAll(filepath.Join(s.directory, "lost+found"), 0o700))
		require.NoError(s, os.WriteFile(filepath.Join(s.directory, ".DS_Store"), nil, 0o600))
		first := s.open("")
		link := filepath.Join(s.TempDir(), "link")
		require.NoError(s, os.Symlink(s.directory, link))
		s.directory = link
		_, err := s.tryOpen("")
		require.ErrorIs(s, err, cluster.ErrInUse)
		require.NoError(s, first.Clerk().Put(s.ctx, "k\x01", nil))
		require.NoError(s, first.Close())
		s.count("", 2)
	})
}

// grow adds two nodes to both groups of the store at an address. It returns the error of the first refused change.
func (s *storeTest) grow(address string) error {
	dial := server.DialThrough(s.network, "")
	members := []cluster.GroupMember{{Replica: 1, Address: address}}
	groups := []cluster.Group{{ID: 0, Members: members}, {ID: 1, Members: members}}
	host, _, _ := net.SplitHostPort(address)
	var added []string
	for i, port := range []string{"9102", "9103"} {
		var configs []*cluster.NodeConfig
		added = append(added, net.JoinHostPort(host, port))
		for _, group := range groups {
			joined, err := cluster.Join(s.ctx, cluster.JoinOptions{
				Groups: groups, Group: group.ID, Replica: uint32(i + 2), Address: added[i], Parent: s.TempDir(), Dial: dial,
			})
			require.NoError(s, err)
			config, err := cluster.ReadNodeConfig(joined.Node)
			require.NoError(s, err)
			configs = append(configs, config)
		}
		running, err := server.StartReplicas(configs, cluster.NodeOptions{Network: s.network, Insecure: true})
		require.NoError(s, err)
		s.Cleanup(func() { require.NoError(s, running.Close()) })
	}
	for _, group := range groups {
		if _, err := operator.ChangeMembers(s.ctx, group, operator.Change{Add: added}, operator.ChangeOptions{Dial: dial}); err != nil {
			return err
		}
	}
	return nil
}

func TestOtherNodesJoinAStoreOnLoopback(t *testing.T) {
	withStores(t, func(s *storeTest) {
		s.count("", 1)
		store := s.open("127.0.0.1:9101")
		require.NoError(s, s.grow(store.Addr()))
		require.NoError(s, store.Close())
		_, err := s.tryOpen("127.0.0.1:9001")
		require.ErrorIs(s, err, server.ErrJoined, "the others would not find it")
		_, err = s.open("127.0.0.1:9101").Clerk().Get(s.ctx, "k\x01")
		require.NoError(s, err)
	})
}

func TestNonLoopbackStoreAcceptsNoOtherMembers(t *testing.T) {
	withStores(t, func(s *storeTest) {
		const address = "192.0.2.1:9101" // on the in-memory network only
		_, err := s.tryOpen(address)
		var insecure *rpc.InsecureListenError
		require.ErrorAs(s, err, &insecure)

		options := server.StoreOptions{Directory: s.directory, Listen: address, Node: cluster.NodeOptions{Network: s.network, Insecure: true}}
		node, err := server.OpenStore(s.ctx, options)
		require.NoError(s, err)
		refusal := s.grow(address)
		stopped, stop := context.WithCancel(s.ctx)
		stop()
		require.NoError(s, node.Run(stopped, time.Second))
		require.ErrorContains(s, refusal, "accepts no other members")

		processes, err := config.ProcessesIn(s.directory) // what viewline node DIRECTORY runs
		require.NoError(s, err)
		running, err := server.StartReplicas(processes[0].Configs, options.Node)
		require.NoError(s, err)
		group := cluster.Group{ID: 1, Members: []cluster.GroupMember{{Replica: 1, Address: address}}}
		_, err = operator.ChangeMembers(s.ctx, group, operator.Change{Add: []string{"192.0.2.1:9102", "192.0.2.1:9103"}},
			operator.ChangeOptions{Dial: server.DialThrough(s.network, "")})
		require.NoError(s, errors.Join(err, running.Close()))

		_, err = server.OpenStore(s.ctx, options)
		require.ErrorIs(s, err, server.ErrJoined)
	})
}

// countingNetwork counts the uses of a network, and fails to listen while broken is set.
type countingNetwork struct {
	*memnet.Network
	listens, dials atomic.Int32
	broken         bool
}

func (n *countingNetwork) Listen(address string) (net.Listener, error) {
	if n.broken {
		return nil, errors.New("no ports left")
	}
	n.listens.Add(1)
	return n.Network.Listen(address)
}

func (n *countingNetwork) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	n.dials.Add(1)
	return n.Network.Dial(ctx, from, to)
}

func TestOpenListensOnlyOnRequest(t *testing.T) {
	withStores(t, func(s *storeTest) {
		for _, listen := range []string{"", "", "127.0.0.1:9001"} {
			var log bytes.Buffer
			network := &countingNetwork{Network: s.network}
			store, err := cluster.Open(s.ctx, s.directory, cluster.OpenOptions{
				Listen: listen, Network: network,
				Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError})),
			})
			require.NoError(s, err)
			s.Cleanup(func() { require.NoError(s, store.Close()) })
			require.NoError(s, store.Clerk().Put(s.ctx, "k", []byte("before")))
			if listen == "" {
				require.Zero(s, network.listens.Load())
				network.broken = true
				require.Empty(s, store.Addr())
				require.Contains(s, log.String(), "no ports left")
				network.broken = false
			}
			other, err := clerk.Dial(s.ctx, clerk.Options{
				Coordinators: []string{store.Addr()}, DialOptions: server.DialThrough(s.network, ""),
			})
			require.NoError(s, err)
			require.NoError(s, store.Clerk().Put(s.ctx, "k", []byte("after")))
			value, err := other.Get(s.ctx, "k")
			require.NoError(s, errors.Join(err, other.Close()))
			require.Equal(s, "after", string(value))
			require.NotEmpty(s, store.Addr())
			require.NoError(s, store.Close())
			require.Equal(s, []int32{1, 0}, []int32{network.listens.Load(), network.dials.Load()})
		}
		closed := s.open("")
		require.NoError(s, closed.Close())
		require.Empty(s, closed.Addr())
	})
}

// The change of address begins a term of the coordinator, whose high-water mark is 300 to 600 ms ahead.
func TestAddrDoesNotWaitForTheMark(t *testing.T) {
	for _, idle := range []time.Duration{0, 170 * time.Millisecond, 10 * time.Second} {
		withStores(t, func(s *storeTest) {
			store := s.open("")
			before, err := store.Clerk().Snapshot(s.ctx)
			require.NoError(s, err)
			time.Sleep(idle)
			began := time.Now()
			require.NotEmpty(s, store.Addr())
			require.NoError(s, store.Clerk().Put(s.ctx, "k", nil))
			require.Less(s, time.Since(began), 50*time.Millisecond)
			_, err = before.Get(s.ctx, "k")
			require.ErrorIs(s, err, clerk.ErrNotFound, "timestamps have not gone back")
		})
	}
}

func TestOtherNodesJoinAStoreAtItsAddr(t *testing.T) {
	withStores(t, func(s *storeTest) {
		store := s.open("")
		require.NoError(s, s.grow(store.Addr()))
		require.NoError(s, errors.Join(store.Clerk().Put(s.ctx, "k", nil), store.Close()))
		_, err := s.tryOpen("")
		require.ErrorIs(s, err, server.ErrJoined)
		_, err = s.open(store.Addr()).Clerk().Get(s.ctx, "k")
		require.NoError(s, err)
	})
}

// Two keys are created together between their reads, in a transaction that only reads.
func TestOpenConfiguresItsClerk(t *testing.T) {
	withStores(t, func(s *storeTest) {
		for name, c := range map[string]struct {
			options cluster.OpenOptions
			reads   []bool // whether each run finds the second key
		}{
			"default":     {cluster.OpenOptions{}, []bool{false, true}},
			"consistent":  {cluster.OpenOptions{ConsistentReads: true}, []bool{false}},
			"speculative": {cluster.OpenOptions{Concurrency: clerk.Speculative}, []bool{true, true}},
		} {
			c.options.Network = s.network
			store, err := cluster.Open(s.ctx, s.directory, c.options)
			require.NoError(s, err)
			var reads []bool
			require.NoError(s, store.Clerk().Update(s.ctx, func(tx *clerk.Txn) error {
				_, err := tx.Get(s.ctx, name+"/a")
				if len(reads) == 0 {
					require.ErrorIs(s, err, clerk.ErrNotFound)
					other := store.Clerk().Begin()
					require.NoError(s, errors.Join(other.Put(name+"/a", nil), other.Put(name+"/b", nil)))
					_, err = other.Commit(s.ctx)
					require.NoError(s, err)
				}
				values, err := tx.GetMulti(s.ctx, name+"/b")
				require.NoError(s, err)
				reads = append(reads, values[0].Present)
				return nil
			}))
			require.Equal(s, c.reads, reads, name)
			require.NoError(s, store.Close())
		}
	})
}

func TestOpenStoresItsSettings(t *testing.T) {
	withStores(t, func(s *storeTest) {
		type options = cluster.OpenOptions
		auto := options{Memory: cluster.MemoryAuto, History: cluster.HistoryAuto}
		for _, step := range []struct{ given, stored options }{
			{options{Memory: 32 << 20}, options{Memory: 32 << 20, History: cluster.HistoryAuto}},
			{options{History: time.Hour}, options{Memory: 32 << 20, History: time.Hour}},
			{options{}, options{Memory: 32 << 20, History: time.Hour}},
			{auto, auto},
		} {
			store, err := cluster.Open(s.ctx, s.directory, step.given)
			require.NoError(s, err)
			require.NoError(s, store.Close())
			stored, err := cluster.ReadNodeConfig(filepath.Join(s.directory, "shard-1-1", cluster.NodeFile))
			require.NoError(s, err)
			require.Equal(s, step.stored, options{Memory: stored.Memory, History: stored.History})
		}
		before := s.files()
		for _, invalid := range []options{
			{Memory: 32}, {Memory: -2}, {History: time.Second}, {History: -time.Hour}, {History: 25 * time.Hour},
		} {
			_, err := cluster.Open(s.ctx, s.directory, invalid)
			require.ErrorIs(s, err, cluster.ErrConfig, "%+v", invalid)
		}
		require.True(s, maps.Equal(before, s.files()), "a file has changed")
	})
}

func TestOpenExplainsAPathThatIsNoDirectory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "bolt.db")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	_, err := cluster.Open(t.Context(), file, cluster.OpenOptions{})
	require.ErrorContains(t, err, file+" is a file, but a store needs a directory")
	_, err = cluster.Open(t.Context(), filepath.Join(file, "store"), cluster.OpenOptions{})
	require.ErrorContains(t, err, "not a directory")
}
