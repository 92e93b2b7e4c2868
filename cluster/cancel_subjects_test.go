package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/examples/metadata"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/rafttest"
	"github.com/viewline/viewline/replication/register"
	"github.com/viewline/viewline/replication/sessions"
	"github.com/viewline/viewline/replication/transport"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/vrtest"
	"github.com/viewline/viewline/shardserver"
)

func subjects() []subject {
	const onVR, onRaft = cluster.BackendVR, cluster.BackendRaft
	return append(storeSubjects(), []subject{
		{name: "manage.Client", receiver: (*manage.Client)(nil), open: openManager},
		{name: "manage", functions: []string{"Dial"}, open: openManager},
		{name: "cluster.Cluster", receiver: (*cluster.Cluster)(nil), open: openCluster, costly: true},
		{name: "cluster", functions: []string{"Start", "Open", "Join", "Run"}, open: openCluster, costly: true},
		{name: "bench", functions: []string{"Run", "RunClient", "Merge", "Load", "Count", "Delete", "Unload"}, open: openBench, costly: true},
		{name: "replication", functions: []string{"Propose", "AwaitReadBarrier"}, open: openReplica},
		{name: "replication/vr.Replica", receiver: (*vr.Replica)(nil), open: openReplica, backend: onVR},
		{name: "replication/raft.Replica", receiver: (*raft.Replica)(nil), open: openReplica, backend: onRaft},
		{name: "replication/vr/vrtest.Group", receiver: (*vrtest.Group)(nil), open: openGroup, backend: onVR},
		{name: "replication/raft/rafttest.Group", receiver: (*rafttest.Group)(nil), open: openGroup, backend: onRaft},
		{name: "shardserver.Server", receiver: (*shardserver.Server)(nil), open: openShard},
		{name: "replication/sessions.Client", receiver: (*sessions.Client)(nil), open: openSession},
		{name: "examples/metadata.Client", receiver: (*metadata.Client)(nil), open: openMetadata},
		{name: "replication/register.Member", receiver: (*register.Member)(nil), open: openRegister, backend: onVR},
		{name: "replication/transport.Group", receiver: (*transport.Group)(nil), open: openRegister, backend: onVR},
	}...)
}

// expectsAnError reports whether a call fails although it is not cancelled. The cluster has no ranges and no tokens.
func expectsAnError(call string) bool {
	return slices.Contains([]string{
		"clerk.fails a condition", "replication/transport.Group.FetchCheckpoint",
		"manage.Client.Split", "manage.Client.Merge", "manage.Client.CreateToken", "manage.Client.RevokeToken",
	}, call)
}

func closeResults(results []any, _ error) {
	for _, result := range results {
		if closer, ok := result.(io.Closer); ok && !reflect.ValueOf(closer).IsNil() {
			_ = closer.Close()
		}
	}
}

func openManager(t *testing.T, backend string) func(string) trial {
	network, addresses := memnet.New(), []string{"127.0.0.1:1", "127.0.0.1:2"}
	var opening, nodes sync.WaitGroup
	t.Cleanup(nodes.Wait)
	for _, address := range addresses {
		options := server.StoreOptions{
			Directory: tempdir.New(t), Listen: address, Join: addresses, Expect: len(addresses),
			Layout: provision.StoreLayout{Backend: backend, Shards: 2},
			Node:   server.NodeOptions{Network: network, Insecure: true},
		}
		opening.Go(func() {
			node := must(server.OpenStore(t.Context(), options))
			nodes.Go(func() { _ = node.Run(t.Context(), time.Second) })
		})
	}
	opening.Wait()
	options := manage.Options{Coordinators: addresses, DialOptions: server.DialThrough(network, "")}
	manager := must(manage.Dial(t.Context(), options))
	t.Cleanup(func() { require.NoError(t, manager.Close()) })
	return func(call string) trial {
		if call == "Dial" {
			return trial{target: manage.Dial, arguments: []any{options}, finish: closeResults}
		}
		never := func(*manage.Status) bool { return false }
		return trial{target: manager, varies: true, arguments: []any{
			addresses[1], time.Minute, 1, uint32(1),
			[]uint32{1},
			[]int{1},
			manage.ChangeOptions{DryRun: true},
			never,
			manage.BalanceOptions{By: manage.Bytes, ChangeOptions: manage.ChangeOptions{DryRun: true}},
		}}
	}
}

func openCluster(t *testing.T, backend string) func(string) trial {
	return func(call string) trial {
		options := smallCluster(backend)
		options.Directory, options.Shards = tempdir.New(t), 1
		switch call {
		case "Start":
			return trial{target: cluster.Start, arguments: []any{options}, finish: closeResults, varies: true}
		case "Open":
			arguments := []any{options.Directory, cluster.OpenOptions{Network: options.Network}}
			return trial{target: cluster.Open, arguments: arguments, finish: closeResults, varies: true}
		}
		options.Replicas = 3
		c := clustertest.Start(t, options)
		tr := trial{target: c, arguments: []any{uint32(1), uint32(2)}, varies: true}
		tr.finish = func(results []any, err error) { closeResults(append(results, c), err) }
		tr.hang = func() func() { return clustertest.Unreachable(t, c, 1) }
		switch call {
		case "ChangeMembers":
			tr.arguments = []any{uint32(1), []uint32{must(c.AddNode(t.Context(), 1))}, []uint32{3}}
		case "RenewNode":
			require.NoError(t, c.Kill(1, 2))
		case "Join":
			join := cluster.JoinOptions{Groups: c.Groups(), Group: 1, Address: "127.0.0.1:1", Parent: tempdir.New(t), Dial: c.DialOptions()}
			tr.target, tr.arguments = cluster.Join, []any{join}
		case "Run":
			require.NoError(t, c.Kill(1, 2))
			config := must(cluster.ReadNodeConfig(filepath.Join(c.NodeDirectory(1, 2), cluster.NodeFile)))
			tr.target, tr.arguments = cluster.Run, []any{config, cluster.NodeOptions{Network: c.Network()}, time.Second}
		}
		return tr
	}
}

func openBench(t *testing.T, backend string) func(string) trial {
	c := clustertest.Start(t, smallCluster(backend))
	target, trials := bench.TargetOf(c.ClerkOptions(), c.Groups(), c.DialOptions()...), 0
	functions := map[string]any{
		"Run": bench.Run, "RunClient": bench.RunClient, "Merge": bench.Merge,
		"Load": bench.Load, "Count": bench.Count, "Delete": bench.Delete, "Unload": bench.Unload,
	}
	return func(call string) trial {
		trials++
		options := bench.Options{Kind: bench.Put, Keys: 10, Callers: 1, Duration: 50 * time.Millisecond}
		options.Prefix = fmt.Sprint("trial", trials, "/")
		path := filepath.Join(tempdir.New(t), "history")
		if call != "Load" {
			require.NoError(t, bench.Load(t.Context(), target, options))
		}
		if call == "RunClient" || call == "Merge" {
			options.Clients = 1
		}
		tr := trial{target: functions[call], arguments: []any{target, options, options.Prefix, io.Discard}, varies: true}
		if call == "Merge" {
			history := must(os.Create(path))
			require.NoError(t, errors.Join(bench.RunClient(t.Context(), target, options, history), history.Close()))
			tr.arguments = []any{path}
		}
		return tr
	}
}

// group is what vrtest and rafttest have in common.
type group interface {
	io.Closer
	Primary(context.Context) (replication.ReplicaID, replication.ViewNumber, error)
	Propose(context.Context, []byte) replication.Result
}

// startGroup starts three replicas.
func startGroup(backend string, machine func() replication.StateMachine) (
	g group, replica func(replication.ReplicaID) replication.Replicator, isolate func(replication.ReplicaID),
) {
	if backend == cluster.BackendVR {
		started := must(vrtest.Start(3, machine))
		replica = func(id replication.ReplicaID) replication.Replicator { return started.Replica(id) }
		return started, replica, started.Network.Isolate
	}
	started := must(rafttest.Start(3, machine))
	replica = func(id replication.ReplicaID) replication.Replicator { return started.Replica(id) }
	return started, replica, started.Network.Isolate
}

// onGroup returns a trial on a new group of three, with its primary.
func onGroup(t *testing.T, backend string) (tr trial, g group, primary replication.Replicator) {
	machine := func() replication.StateMachine { return must(sessions.New(metadata.NewTree(), sessions.Options{})) }
	g, replica, isolate := startGroup(backend, machine)
	id, view, err := g.Primary(t.Context())
	require.NoError(t, err)
	require.NoError(t, g.Propose(t.Context(), []byte("first")).Err)
	time.Sleep(time.Second) // a change of members needs the backup that the commit has not waited for
	primary = replica(id)
	others := []replication.Member{{ID: id}, {ID: id%3 + 1}}
	tr.arguments = []any{primary, view, []byte("operation"), id%3 + 1, time.Second, replication.Change{Members: others}}
	tr.finish, tr.varies = func([]any, error) { require.NoError(t, g.Close()) }, true
	tr.hang = func() func() {
		isolate(id)
		return func() {}
	}
	return tr, g, primary
}

func openGroup(t *testing.T, backend string) func(string) trial {
	return func(string) trial {
		tr, g, _ := onGroup(t, backend)
		tr.target = g
		return tr
	}
}

func openReplica(t *testing.T, backend string) func(string) trial {
	return func(call string) trial {
		tr, _, primary := onGroup(t, backend)
		tr.target = cmp.Or(map[string]any{"Propose": replication.Propose, "AwaitReadBarrier": replication.AwaitReadBarrier}[call], any(primary))
		return tr
	}
}

func openSession(t *testing.T, backend string) func(string) trial {
	return func(call string) trial {
		tr, g, _ := onGroup(t, backend)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		requests := 0
		client := must(sessions.NewClient(func(ctx context.Context, operation []byte) replication.Result {
			if requests++; requests == 2 && call == "Ask" { // the first registers the session
				cancel()
				return replication.Result{Err: replication.ErrOutcomeUnknown}
			}
			return g.Propose(ctx, operation)
		}, sessions.ClientOptions{}))
		if call == "Ask" {
			_, err := client.Do(ctx, []byte("operation"))
			unknown, _ := errors.AsType[*sessions.UnknownError](err)
			tr.arguments = []any{unknown}
		}
		tr.target = client
		return tr
	}
}

func openMetadata(t *testing.T, backend string) func(string) trial {
	return func(call string) trial {
		tr, g, _ := onGroup(t, backend)
		client := must(metadata.NewClient(g.Propose))
		if call != "Create" {
			require.NoError(t, client.Create(t.Context(), "/a", "value"))
		}
		tr.target, tr.arguments = client, []any{"/a", "value"}
		return tr
	}
}

// openRegister starts two members of three.
func openRegister(t *testing.T, _ string) func(string) trial {
	network, members := memnet.New(), []replication.ReplicaID{1, 2, 3}
	addresses := map[uint32]string{1: "127.0.0.1:1", 2: "127.0.0.1:2", 3: "127.0.0.1:3"}
	var member *register.Member
	var peers *transport.Group
	for _, id := range members[:2] {
		options := transport.Options{Cluster: [16]byte{1}, Address: addresses[uint32(id)], Dial: server.DialThrough(network, "")}
		node, listener := must(transport.New(options)), grpc.NewServer(options.ServerOptions()...)
		node.RegisterServer(listener)
		peers = must(node.Group(transport.Local{Group: 1, Replica: uint32(id), Backend: register.Backend}, addresses))
		go listener.Serve(must(network.Listen(options.Address)))
		directory := filepath.Join(tempdir.New(t), "register")
		require.NoError(t, register.Create(directory, id, members))
		opened := must(register.Open(register.Options{Directory: directory, Self: id, Members: members, Group: peers}))
		member = opened
		t.Cleanup(func() {
			closeResults([]any{opened, node}, nil)
			listener.Stop()
		})
	}
	return func(call string) trial {
		if call == "FetchCheckpoint" {
			return trial{target: peers, arguments: []any{uint32(1)}, varies: true}
		}
		require.NoError(t, member.Put(t.Context(), "key", []byte("value")))
		write := must(member.Prepare(t.Context(), "key", []byte("other")))
		return trial{target: member, arguments: []any{"key", []byte("other"), write}}
	}
}
