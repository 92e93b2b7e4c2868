package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// Node 1 is sick, and has the shard's primary. Node 2 has the coordinator's.
func TestAllCommandsAgreeAboutASickNode(t *testing.T) {
	testutil.SkipUnlessFull(t)
	causes := []string{"has a disk that does not respond", "has a slow disk", "cannot reach the coordinator"}
	for i, cause := range causes {
		fault := sicknesses()[i]
		t.Run(fault.name, func(t *testing.T) {
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				s := newUserSite(f)
				s.placePrimary(1, 1)
				s.placePrimary(0, 2)
				s.startPulse()
				defer fault.begin(s, 1, 2)()
				time.Sleep(silenceMax)

				named := s.address(1) + " " + cause
				require.Contains(s, s.assess().Sentence, named)
				require.NotContains(s, s.assess().Sentence, "retry")
				status, err := s.client.Status(s.ctx)
				require.NoError(s, err)
				require.Contains(s, status.Node(s.address(1)).Problem, cause)
				require.Contains(s, fmt.Sprint(status.Steps), named)
				require.NotRegexp(s, "force|restore|remove", fmt.Sprint(status.Steps))
				_, err = s.client.Stop(s.ctx, s.address(3), manage.ChangeOptions{DryRun: true})
				require.ErrorContains(s, err, named)
			})
		})
	}
}

func TestStatusTellsThatOnlyItsOwnMachineMissesAPrimary(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		f.foundWithData()
		f.makeCoordinatorPrimary(2)
		f.network.Partition("laptop", f.address(2))
		groups := groupsOfMap(f.nodes[1].node.router.connected().Map())
		verdict := operator.Assess(operator.Survey(f.ctx, groups, f.network.DialOption("laptop"))).Sentence
		require.Contains(f, verdict, "The coordinator has a primary that its backups follow, "+
			"but that this machine cannot reach ("+f.address(2))
	})
}
