package formats

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/testing/tempdir"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

var oneCluster = [16]byte{1, 15: 1}

// fakeReplica is a fake replica whose status, members and reconfiguration results are set by the test.
type fakeReplica struct {
	replication.Replicator
	mu      sync.Mutex
	status  replication.Status
	members replication.Membership
	change  func() error
	changes int
	// unsettled: former members still vote.
	unsettled bool
}

func (r *fakeReplica) Settled() bool { return !r.unsettled }

func (r *fakeReplica) Status() replication.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

func (r *fakeReplica) Membership() replication.Membership {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.members
}

func (r *fakeReplica) set(epoch uint64, view replication.ViewNumber, leading bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Epoch, r.status.View, r.status.Leading, r.members.Epoch = epoch, view, leading, epoch
}

func (r *fakeReplica) Reconfigure(context.Context, replication.Change) (replication.Report, error) {
	r.changes++
	if r.change == nil {
		return replication.Report{}, nil
	}
	return replication.Report{}, r.change()
}

// upgradeGroup is a group with real directories and nodes, whose first replica is the primary. It is also the
// server of every replica.
type upgradeGroup struct {
	t       *testing.T
	agreed  *fakeReplica
	hosted  map[replication.ReplicaID]*Upgrader
	nodes   map[replication.ReplicaID]*rpc.Node
	serving bool
	format  uint32 // of the group's log
	raised  []replication.ViewNumber
	// asked, if set, is called when a member is asked to confirm.
	asked func()
}

func newUpgradeGroup(t *testing.T, members int) *upgradeGroup {
	g := &upgradeGroup{
		t: t, agreed: &fakeReplica{}, hosted: map[replication.ReplicaID]*Upgrader{}, nodes: map[replication.ReplicaID]*rpc.Node{}, serving: true, format: 1,
	}
	for id := 1; id <= members; id++ {
		g.agreed.members.Members = append(g.agreed.members.Members, g.host(replication.ReplicaID(id), 1))
	}
	g.agreed.set(0, 7, true)
	return g
}

func (g *upgradeGroup) Handle(*pb.Request, time.Time, func(*pb.Response)) { g.t.Error("a request") }

func (g *upgradeGroup) Describe(s *pb.ReplicaStatus, _ bool) {
	s.Serving = g.serving
	s.Format = g.format
}

func (g *upgradeGroup) Upgrade(view replication.ViewNumber, format uint32, done func(error)) {
	g.raised = append(g.raised, view)
	g.format = format
	done(nil)
}

// host starts the node of a replica whose directory has a format, and describes it as a member.
func (g *upgradeGroup) host(id replication.ReplicaID, format uint32) replication.Member {
	path := filepath.Join(tempdir.New(g.t), "data")
	identity := datadir.Identity{Format: format, Cluster: oneCluster, Group: 1, Replica: uint32(id), Incarnation: 1}
	require.NoError(g.t, datadir.Create(path, identity))
	directory, err := datadir.Open(path, identity)
	require.NoError(g.t, err)
	n, err := rpc.Open(rpc.Options{Listen: "127.0.0.1:0", Cluster: oneCluster})
	require.NoError(g.t, err)
	f := New(Options{
		Directory: directory, Replica: g.agreed, Server: g,
		AddressOf: func(id replication.ReplicaID) string {
			if g.asked != nil {
				g.asked()
			}
			return g.nodes[id].Addr()
		},
	})
	g.hosted[id], g.nodes[id] = f, n
	require.NoError(g.t, n.AddReplica(rpc.Replica{Group: 1, Replica: uint32(id), Incarnation: 1, Handler: g, Replicator: g.agreed, Formats: f}))
	served := make(chan error, 1)
	go func() { served <- n.Serve() }()
	g.t.Cleanup(func() {
		require.NoError(g.t, n.Close())
		require.NoError(g.t, <-served)
		require.NoError(g.t, directory.Close())
	})
	return replication.Member{ID: id, Address: n.Addr()}
}

// directories returns the formats of all directories.
func (g *upgradeGroup) directories() (formats []uint32) {
	for id := 1; id <= len(g.hosted); id++ {
		identity, err := datadir.ReadIdentity(g.hosted[replication.ReplicaID(id)].options.Directory.Path())
		require.NoError(g.t, err)
		formats = append(formats, identity.Format)
	}
	return formats
}

// The log is upgraded only after every member's directory has the format, and in the view in which they confirmed it.
func TestRaiseFormat(t *testing.T) {
	g := newUpgradeGroup(t, 3)
	require.ErrorIs(t, g.hosted[1].Raise(t.Context(), datadir.FormatNewest+1), rpc.ErrFormat)
	require.Equal(t, []uint32{1, 1, 1}, g.directories())
	for range 2 {
		require.NoError(t, g.hosted[1].Raise(t.Context(), 2))
		require.Equal(t, []uint32{2, 2, 2}, g.directories())
		require.Equal(t, []replication.ViewNumber{7}, g.raised, "the second time there is nothing to do")
	}
}

func TestRaiseFormatNeedsEveryMember(t *testing.T) {
	for name, spoil := range map[string]func(g *upgradeGroup){
		"one is down":                func(g *upgradeGroup) { require.NoError(t, g.nodes[3].Close()) },
		"another life of it answers": func(g *upgradeGroup) { g.agreed.members.Members[2].Incarnation = 5 },
		"another replica answers":    func(g *upgradeGroup) { g.nodes[3] = g.nodes[2] },
		"its disk is full": func(g *upgradeGroup) {
			require.NoError(t, os.Mkdir(filepath.Join(g.hosted[3].options.Directory.Path(), "IDENTITY.new"), 0o700))
		},
		"it is changing members itself": func(g *upgradeGroup) { g.hosted[3].changeMu.RLock() },
	} {
		t.Run(name, func(t *testing.T) {
			g := newUpgradeGroup(t, 3)
			spoil(g)
			err := g.hosted[1].Raise(t.Context(), 2)
			require.ErrorIs(t, err, rpc.ErrUnconfirmed)
			require.ErrorContains(t, err, "replica 3 at ")
			require.Empty(t, g.raised)
		})
	}
}

// Only a serving primary upgrades its group, and only if the members and the view are unchanged since the confirmations.
func TestRaiseFormatAbortsOnViewOrEpochChange(t *testing.T) {
	g := newUpgradeGroup(t, 3)
	g.serving = false
	require.ErrorIs(t, g.hosted[1].Raise(t.Context(), 2), replication.ErrNotPrimary)
	g.serving = true
	g.agreed.set(0, 7, false)
	require.ErrorIs(t, g.hosted[1].Raise(t.Context(), 2), replication.ErrNotPrimary)
	g.agreed.set(0, 7, true)
	g.agreed.unsettled = true
	require.ErrorIs(t, g.hosted[1].Raise(t.Context(), 2), replication.ErrReconfiguring)
	g.agreed.unsettled = false
	require.Equal(t, []uint32{1, 1, 1}, g.directories(), "nobody was asked")
	for name, change := range map[string]func(){
		"epoch": func() { g.agreed.set(1, 7, true) }, "view": func() { g.agreed.set(0, 9, true) }, "primary": func() { g.agreed.set(0, 7, false) },
	} {
		g.agreed.set(0, 7, true)
		g.asked = change
		require.ErrorIs(t, g.hosted[1].Raise(t.Context(), 2), replication.ErrNotPrimary, name)
		require.Empty(t, g.raised, name)
	}
}

// Once a primary has confirmed a format, it accepts only new members whose directories have it.
func TestNewMembersMustHaveTheFormat(t *testing.T) {
	g := newUpgradeGroup(t, 2)
	older, newer := g.host(3, 1), g.host(4, 2)
	first := g.agreed.members.Members
	join := func(learner replication.Member) error {
		_, err := g.hosted[1].Reconfigure(t.Context(), replication.Change{Members: append(slices.Clone(first), learner)})
		return err
	}
	require.NoError(t, join(older), "there is only one format yet")
	require.NoError(t, g.hosted[1].Confirm(2))
	require.NoError(t, join(newer))
	require.Equal(t, 2, g.agreed.changes)
	err := join(older)
	require.ErrorIs(t, err, replication.ErrMembership)
	require.ErrorContains(t, err, "replica 3 has format 1")
	twin := newer
	twin.Incarnation++
	require.ErrorIs(t, join(twin), replication.ErrMembership)
	require.NoError(t, g.nodes[4].Close())
	require.ErrorIs(t, join(newer), replication.ErrNewcomer)
	require.Equal(t, 2, g.agreed.changes)
	moved := first[1]
	moved.Address = "127.0.0.1:1"
	_, err = g.hosted[1].Reconfigure(t.Context(), replication.Change{Members: []replication.Member{first[0], moved}})
	require.NoError(t, err, "members have confirmed before")
}

func TestNewMembersMustHaveMovesEnabled(t *testing.T) {
	g := newUpgradeGroup(t, 1)
	primary, learner := g.hosted[1], g.host(2, datadir.FormatNewest)
	change := replication.Change{Members: append(slices.Clone(g.agreed.members.Members), learner)}
	require.NoError(t, primary.Confirm(datadir.FormatNewest))
	require.NoError(t, primary.Confirm(datadir.FormatMoves))
	_, err := primary.Reconfigure(t.Context(), change)
	require.ErrorContains(t, err, "replica 2 was created before moves were enabled")
	require.NoError(t, primary.UpgradeLearners(t.Context(), change.Members))
	_, err = primary.Reconfigure(t.Context(), change)
	require.NoError(t, err)
}

// An upgrade cannot overtake a membership change that was checked against the old format.
func TestUpgradeAndReconfigurationExcludeEachOther(t *testing.T) {
	g := newUpgradeGroup(t, 2)
	change := func(ends error) error {
		g.agreed.change = func() error {
			require.ErrorIs(t, g.hosted[1].Raise(t.Context(), 2), replication.ErrReconfiguring)
			require.ErrorIs(t, g.hosted[1].Confirm(2), rpc.ErrUnconfirmed, "for another primary")
			return ends
		}
		_, err := g.hosted[1].Reconfigure(t.Context(), replication.Change{Epoch: 1, Members: g.agreed.members.Members[:1]})
		return err
	}
	require.ErrorIs(t, change(replication.ErrOutcomeUnknown), replication.ErrOutcomeUnknown)
	require.ErrorIs(t, g.hosted[1].Raise(t.Context(), 2), replication.ErrReconfiguring, "it may still happen in this view")
	require.Equal(t, []uint32{1, 1}, g.directories())
	g.asked = func() {
		_, err := g.hosted[1].Reconfigure(t.Context(), replication.Change{})
		require.ErrorIs(t, err, replication.ErrReconfiguring)
	}
	for _, settled := range []func(){func() { g.agreed.set(1, 7, true) }, func() { g.agreed.set(0, 8, true) }} {
		g.format = 1
		settled()
		require.NoError(t, g.hosted[1].Raise(t.Context(), 2))
	}
	require.Equal(t, []replication.ViewNumber{7, 8}, g.raised)
}
