package server

import (
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// runAlone runs each node once as a store of its own. Node 1 gets the key of requireKept.
func (f *fleet) runAlone(nodes ...int) {
	for _, i := range nodes {
		f.start(i)
		if i == 1 {
			f.put(1)
		}
		require.NoError(f, f.stop(i))
	}
}

// launchAsOneOfThree launches a node that has nodes 1 to 3 in --join.
func (f *fleet) launchAsOneOfThree(i, expect int) (wait func() error) {
	options := f.options(i, 1, 2, 3)
	options.Expect = expect
	return f.launch(i, options)
}

func TestStoresThatListEachOtherAreNotReady(t *testing.T) {
	for name, c := range map[string]struct {
		expect        int
		tokens, apart bool
	}{
		"together":              {expect: 3},
		"with tokens":           {expect: 3, tokens: true},
		"without --expect":      {},
		"across a broken link":  {apart: true},
		"with tokens and apart": {tokens: true, apart: true},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "together" {
				testutil.SkipUnlessFull(t)
			}
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				f.runAlone(1, 2, 3)
				log := &syncText{}
				f.logger = slog.New(slog.NewTextHandler(log, nil))
				if c.tokens {
					f.useNewToken()
				}
				if c.apart {
					f.network.Partition(f.address(1), f.address(2))
					f.network.Partition(f.address(1), f.address(3))
					f.network.Partition(f.address(2), f.address(3))
				}
				var waits []func() error
				for i := 1; i <= 3; i++ {
					waits = append(waits, f.launchAsOneOfThree(i, c.expect))
				}
				for _, wait := range waits {
					require.NoError(f, wait())
				}
				time.Sleep(3 * time.Second)
				f.network.Heal()
				time.Sleep(4 * time.Second)
				for _, n := range f.nodes {
					require.Contains(f, n.joining(), "stores cannot be merged")
				}
				require.Contains(f, log.String(), "stores cannot be merged")
			})
		})
	}
}

// The end is the procedure for a restore in containers.
func TestAStoreWithExpectIsReadyOnceEmptyNodesHaveJoined(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		f.runAlone(1, 2)
		require.NoError(f, f.launchAsOneOfThree(1, 3)())
		require.ErrorContains(f, f.launchAsOneOfThree(2, 3)(), "belongs to cluster")
		time.Sleep(3 * time.Second)
		require.Contains(f, f.nodes[1].joining(), "no other node has joined")

		require.NoError(f, os.RemoveAll(f.directory(2)))
		require.NoError(f, f.launchAsOneOfThree(2, 3)())
		require.NoError(f, f.launchAsOneOfThree(3, 3)())
		f.settle(f.manager(1))
		require.Empty(f, f.nodes[1].joining())
		f.requireKept(2, 3)

		f.wipe(3)
		f.start(3) // a foreign node
		require.NoError(f, f.stop(1))
		require.NoError(f, f.launchAsOneOfThree(1, 3)())
		time.Sleep(6 * time.Second)
		require.Empty(f, f.nodes[1].joining())
		require.Empty(f, f.nodes[2].joining())
	})
}

// As in a container that advertises the port of its host.
func TestASingleNodeWithTLSNeedNotReachItsAdvertisedAddress(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.useNewToken()
		options := f.options(1)
		options.Advertise = f.address(9)
		for range 2 {
			require.NoError(f, f.launch(1, options)())
			f.put(1)
			require.NoError(f, f.stop(1))
		}
	})
}

// The old address now leads to the advertised one, but it is still the listener's.
func TestASingleNodeWithTLSMovesToAnAddressThatItCannotReach(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.useNewToken()
		options := f.options(1)
		for _, advertised := range []string{f.address(1), f.address(9), f.address(9)} {
			options.Advertise = advertised
			require.NoError(f, f.launch(1, options)())
			f.put(1)
			time.Sleep(time.Minute)
			f.put(1)
			members := f.nodes[1].node.router.connected().Map().Members(1)
			require.Equal(f, advertised, members[0].Address)
			require.NoError(f, f.stop(1))
		}
	})
}
