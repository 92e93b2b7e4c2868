package server

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/manage"
)

// The node learns the new address from the shard map, while its last heartbeat has left it the former location.
func TestANodeFindsACoordinatorThatHasMovedOutsideItsJoinAddresses(t *testing.T) {
	onSites(t, provision.StoreLayout{}, func(s *site) {
		const moved, observer, destination = 3, 4, 5
		s.setMode(manage.Off) // the observer gets no replica
		require.NoError(s, s.launch(observer, s.nodeOptions(observer, 1, 2, 3))())
		isUp := func(status *manage.Status) bool { return status.Node(s.nodes[observer].Node).Health == manage.Up }
		s.until("the observer is up", isUp)
		s.pass(3 * time.Second)

		s.network.Pause(s.address(observer))
		s.halt(moved)
		s.forget(moved)
		require.NoError(s, os.Rename(s.directory(moved), s.directory(destination)))
		s.boot(destination)
		s.setMode(manage.On)
		s.until("the map has the new address", func(*manage.Status) bool {
			return slices.ContainsFunc(s.currentMap().Members(config.CoordinatorGroup), func(m route.Member) bool {
				return m.Address == s.address(destination)
			})
		})
		s.setMode(manage.Off)
		s.placePrimary(config.CoordinatorGroup, destination)

		s.network.Partition(s.address(observer), s.address(destination))
		s.network.Resume(s.address(observer))
		s.until("the observer is missed", func(status *manage.Status) bool { return !isUp(status) })
		s.pass(20 * time.Second)
		s.network.Heal()
		s.until("the observer is up again", isUp)
	})
}
