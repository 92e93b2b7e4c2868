package server

import (
	"cmp"
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// renamingNetwork connects some addresses to others until a deadline, like entries in a DNS cache.
type renamingNetwork struct {
	Network
	targets map[string]string
	until   time.Time
}

func (n renamingNetwork) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	if time.Now().Before(n.until) {
		to = cmp.Or(n.targets[to], to)
	}
	return n.Network.Dial(ctx, from, to)
}

// rename applies to the nodes that start from now on.
func (f *fleet) rename(targets map[string]string, ttl time.Duration) {
	f.adjust = func(o *NodeOptions) { o.Network = renamingNetwork{f.network, targets, time.Now().Add(ttl)} }
}

func TestANodeRecoversFromNamesThatLedToOtherNodes(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		runFleet(t, backend, restartWithOutdatedName)
		runFleet(t, backend, func(f *fleet) {
			f.useNewToken()
			restartWithOutdatedName(f)
		})
	}
}

func restartWithOutdatedName(f *fleet) {
	all, c := f.foundWithData()
	f.kill(3)
	time.Sleep(5 * time.Second) // it becomes suspect
	primary, backup := f.address(1), f.address(2)
	if f.nodes[2].node.localOf(config.CoordinatorGroup).hosted.Load().Replicator.Status().Leading {
		primary, backup = backup, primary
	}
	f.rename(map[string]string{primary: backup}, 2*time.Second)
	f.start(3, all...)
	f.settle(c)
	f.requireWrites(all...)
}

func TestANodeJoinsThroughAnAlias(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		f.useNewToken()
		f.start(1)
		f.rename(map[string]string{f.address(9): f.address(1)}, time.Hour)
		f.start(2, 9)
		f.start(3, 9)
		f.settle(f.manager(1))
	})
}

func TestSlowLookupsDelayAClusterButDoNotPreventIt(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, lookup := range []time.Duration{1200 * time.Millisecond, 5 * time.Second} {
		t.Run(lookup.String(), func(t *testing.T) {
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) { formWithSlowLookups(f, lookup) })
		})
	}
}

func formWithSlowLookups(f *fleet, lookup time.Duration) {
	f.useNewToken()
	f.network.SetLookupTime(lookup)
	all := f.found(3)
	f.settle(f.manager(all...))
	f.put(all...)

	ctx, cancel := context.WithTimeout(f.ctx, 10*time.Second) // the default of viewline cert fetch
	defer cancel()
	_, err := CAFetcher{Token: *f.options(1).Token, Network: f.network}.Fetch(ctx, f.addresses(all...))
	require.NoError(f, err)

	n := f.nodes[1].node
	group := operator.Group{ID: config.CoordinatorGroup}
	for _, m := range n.router.connected().Map().Members(group.ID) {
		group.Members = append(group.Members, operator.Member(m))
	}
	ctx, cancel = context.WithTimeout(f.ctx, 10*time.Second)
	defer cancel()
	_, err = operator.AwaitPrimary(ctx, group, n.dial...)
	require.NoError(f, err)

	clocks := startPeerClocks(func() []string { return f.addresses(2) }, n.dial...)
	defer clocks.close()
	time.Sleep(lookup + time.Second)
	require.Len(f, clocks.now(), 1)
	require.WithinDuration(f, time.Now(), clocks.now()[0], 10*time.Millisecond)
}

func TestAWaitingNodeShowsTheErrorOfALookup(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		f.network.SetLookupTime(time.Hour)
		reasons := f.launchFounder(1, nil)
		time.Sleep(2 * time.Second)
		require.Contains(f, reasons.String(), f.address(2)+" does not respond (lookup 192.0.2.2: i/o timeout)")
	})
}
