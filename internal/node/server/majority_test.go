package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// foundWithData starts three nodes, stores the key of requireKept, and waits until every group can lose a replica.
func (f *fleet) foundWithData() (all []int, c *manage.Client) {
	all = f.found(3)
	f.put(all...)
	c = f.manager(all...)
	f.settle(c)
	return all, c
}

// relocate gives the directories of stopped nodes to the nodes with other numbers, and so other addresses.
func (f *fleet) relocate(moves map[int]int) {
	for from := range moves {
		require.NoError(f, os.Rename(f.directory(from), f.directory(from)+".moving"))
	}
	for from, to := range moves {
		require.NoError(f, os.Rename(f.directory(from)+".moving", f.directory(to)))
	}
}

// startAll starts nodes that have each other in --join.
func (f *fleet) startAll(nodes ...int) {
	for _, i := range nodes {
		f.start(i, nodes...)
	}
}

// killAll kills nodes at the same instant.
func (f *fleet) killAll(nodes ...int) {
	for _, i := range nodes {
		f.network.Pause(f.address(i))
	}
	for _, i := range nodes {
		f.kill(i)
	}
}

// requireWrites fails unless the nodes commit a write within half a minute.
func (f *fleet) requireWrites(nodes ...int) {
	f.Helper()
	outer := f.ctx
	ctx, cancel := context.WithTimeout(outer, 30*time.Second)
	defer cancel()
	f.ctx = ctx
	f.requireKept(nodes...)
	f.put(nodes...)
	f.ctx = outer
}

func TestAMajorityRestartsWithoutTheFounder(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, _ := f.foundWithData()
		f.killAll(all...)
		f.start(2, 1) // only their logs have each other's address
		f.start(3, 1)
		f.requireWrites(2, 3)
	})
}

func TestAMajorityReturnsAtOtherAddresses(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for name, moves := range map[string]map[int]int{
		"without the founder": {2: 4, 3: 5},
		"one reused":          {1: 2, 2: 4, 3: 5},
		"two swapped":         {2: 3, 3: 2},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "two swapped" {
				testutil.SkipUnlessFull(t)
			}
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				all, c := f.foundWithData()
				require.NoError(f, c.Close())
				f.killAll(all...)
				f.relocate(moves)
				var moved []int
				for _, to := range moves {
					moved = append(moved, to)
				}
				f.startAll(moved...)
				f.requireWrites(moved...)
				if len(moved) == len(all) {
					f.settle(f.manager(moved...))
				}
			})
		})
	}
}

func TestAMemberThatMissedAMoveFormsAMajorityWithTheMovedOne(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, c := f.foundWithData()
		f.killAll(2, 3)
		f.relocate(map[int]int{3: 4})
		require.NoError(f, f.stop(1))
		f.startAll(1, 4)
		f.await(c, "the groups have the new address", func(*manage.Status) bool {
			return f.nodes[4].node.localOf(0).addresses.membership().Epoch > 1 && len(f.nodes[4].node.ownMoves()) == 0
		})
		f.killAll(1, 4)
		f.start(4, all...)
		f.start(2, 4)
		f.requireWrites(2, 4)
	})
}

// crashReplica kills a node, and leaves the directory of one replica as it was while the replica ran.
func (f *fleet) crashReplica(i int, replica string) {
	directory, running := filepath.Join(f.directory(i), replica), filepath.Join(f.root, "running")
	require.NoError(f, os.CopyFS(running, os.DirFS(directory)))
	f.kill(i)
	require.NoError(f, os.RemoveAll(directory))
	require.NoError(f, os.Rename(running, directory))
}

// The founder has replica 1 of every group, and its node.toml files list no other member.
func TestTheFounderOfAClusterRestartsAfterACrash(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{Durability: "memory"}, func(f *fleet) {
		all, c := f.foundWithData()
		f.crashReplica(1, "shard-1-1")
		f.start(1, all...)
		time.Sleep(5 * time.Second)
		f.settle(c)
		require.Contains(f, f.replicasOn(1), "shard-1-1", "it has recovered, and was not replaced")
		f.kill(2)
		f.requireWrites(1, 3)
	})
}

func TestANodeReturnsAfterAllItsPeersWereReplaced(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, c := f.foundWithData()
		_, err := c.SetPolicy(f.ctx, manage.Policy{Mode: manage.Repair, DeadAfter: time.Second}, manage.ChangeOptions{})
		require.NoError(f, err)
		last := 3
		if f.nodes[last].node.localOf(0).hosted.Load().Replicator.Status().Leading {
			last = 2
		}
		f.kill(last)
		for i := 4; i <= 6; i++ {
			f.start(i, all...)
		}
		for _, i := range []int{1, 5 - last} {
			_, err = c.Drain(f.ctx, f.address(i), manage.ChangeOptions{})
			require.NoError(f, err)
			f.await(c, "the node is drained", func(s *manage.Status) bool {
				return s.Settled() && len(f.replicasOn(i)) == 0
			})
		}
		f.killAll(1, 5-last)
		f.start(last, 4, 5, 6)
		f.await(c, "it deletes its retired replicas", func(*manage.Status) bool { return len(f.replicasOn(last)) == 0 })
	})
}

func TestAClientWaitsWhileHostNamesLeadToOtherNodesOfItsCluster(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.useNewToken()
		all := f.found(3)
		var stale atomic.Bool
		rotated := map[string]string{f.address(1): f.address(2), f.address(2): f.address(3), f.address(3): f.address(1)}
		resolve := grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
			if stale.Load() {
				to = rotated[to]
			}
			return f.network.Dial(ctx, "", to)
		})
		c, err := clerk.Dial(f.ctx, clerk.Options{
			Coordinators: f.addresses(all...), Identity: f.identity, DialOptions: []grpc.DialOption{resolve},
		})
		require.NoError(f, err)
		defer c.Close()
		watched, events := make(chan error, 1), c.Watch(f.ctx, 0, clerk.WatchOptions{}, clerk.Key("k"))
		go func() {
			for event, err := range events {
				if err != nil || event.Present {
					watched <- err
					return
				}
			}
		}()
		time.Sleep(time.Second)
		stale.Store(true)
		for _, i := range all {
			f.network.Reset(f.address(i))
		}
		time.AfterFunc(3*time.Second, func() { stale.Store(false) })
		time.Sleep(time.Second)
		require.NoError(f, c.Put(f.ctx, "k", nil))
		require.NoError(f, <-watched)
	})
}

// launchFounder launches one of three founders, and returns the reasons for which it waits.
func (f *fleet) launchFounder(i int, change func(*StoreOptions)) (reasons *syncText) {
	options, reasons := f.options(i, 1, 2, 3), &syncText{}
	options.Expect, options.Waiting = 3, func(reason string) { fmt.Fprintln(reasons, reason) }
	if change != nil {
		change(&options)
	}
	f.launch(i, options)
	return reasons
}

func TestNodesSayThatTheFounderWasLostBeforeTheClusterFormed(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, c := range []struct{ tokens, thirdIsEmpty bool }{{false, false}, {true, false}, {true, true}} {
		onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
			if c.tokens {
				f.useNewToken()
			}
			reasons := []*syncText{nil, f.launchFounder(2, nil), f.launchFounder(3, nil)}
			f.launchFounder(1, nil)
			for record := (*provision.Record)(nil); record == nil; record, _ = provision.ReadRecord(f.directory(2)) {
				time.Sleep(time.Millisecond)
			}
			f.wipe(1)
			if c.thirdIsEmpty { // as if it had not got its certificate in time
				f.wipe(3)
				reasons[2] = f.launchFounder(3, nil)
			}
			reasons[0] = f.launchFounder(1, nil)
			time.Sleep(12 * time.Second)
			for i, text := range reasons {
				require.Contains(f, text.String(), "empty all their directories", "node %d", i+1)
			}
		})
	}
}

func TestAFounderSaysThatItsAddressIsNotInJoin(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		reasons := f.launchFounder(4, nil)
		time.Sleep(3 * time.Second)
		require.Contains(f, reasons.String(), f.address(4)+" is not in --join")
		require.Contains(f, reasons.String(), "--advertise")
	})
}

func TestAWaitingNodeIsAliveButNotReady(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		const admin = "192.0.2.1:9101"
		client := &http.Client{Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, to string) (net.Conn, error) {
				return f.network.Dial(ctx, "", to)
			},
		}}
		get := func(path string) string {
			response, err := client.Get("http://" + admin + path)
			require.NoError(f, err)
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			require.NoError(f, err)
			return fmt.Sprint(response.StatusCode, " ", strings.TrimSpace(string(body)))
		}
		f.launchFounder(1, func(o *StoreOptions) { o.Admin = admin })
		time.Sleep(3 * time.Second)
		require.Equal(f, "200 ok", get("/healthz"))
		require.Regexp(f, "^503 .*"+f.address(2)+" does not respond", get("/readyz"))
		f.launchFounder(2, nil)
		f.launchFounder(3, nil)
		time.Sleep(15 * time.Second)
		require.Equal(f, "200 ok", get("/readyz"))
	})
}

// syncText collects text from several goroutines.
type syncText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (s *syncText) Write(data []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(data)
}

func (s *syncText) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}
