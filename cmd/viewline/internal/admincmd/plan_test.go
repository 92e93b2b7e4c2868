package admincmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/manage"
)

func TestAPlanWithoutStepsSaysWhatIsMissing(t *testing.T) {
	suspect := []manage.Node{{Address: "db2:7001", Health: manage.Suspect, Replicas: 2}}
	for want, status := range map[string]manage.Status{
		"Nothing to do.": {},
		"2 groups are incomplete: db2:7001 is suspect":           {Incomplete: []uint32{0, 1}, Nodes: suspect},
		"2 groups are incomplete: some replicas are not healthy": {Incomplete: []uint32{0, 1}},
	} {
		var out strings.Builder
		a := &app{&cli.App{}}
		a.Out = &out
		require.NoError(t, a.writeSteps(&status))
		require.Contains(t, out.String(), want)
	}
	blocked := &manage.Status{Nodes: suspect, Steps: []manage.Step{{Group: 1, State: manage.Blocked, Detail: "start another node"}}}
	require.Equal(t, groupname.Label(1)+" is blocked: start another node", blocker(blocked))
}

func TestASuspectNodeThatRunsIsNotToBeRemoved(t *testing.T) {
	node := manage.Node{Address: "db2:7001", Health: manage.Suspect, Replicas: 2}
	node.Problem = "cannot reach the coordinator"
	reason := blocker(&manage.Status{Nodes: []manage.Node{node}})
	require.Contains(t, reason, node.Problem)
	require.NotContains(t, reason, "remove")
}
