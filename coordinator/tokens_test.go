package coordinator

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/access/roles"
	"github.com/viewline/viewline/internal/parts/roster"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func TestTheKeyOfATokenNeedsANodeAndAReadBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, nil)
		primary, key := g.members[0], bytes.Repeat([]byte{7}, roster.TokenKeyBytes)
		g.elect(primary, false)
		<-primary.ask(timestamps(1), time.Time{})
		primary.server.run.Step(func() {
			policy := &roster.Policy{Mode: roster.Off, Replicas: 1, DeadAfterMillis: roster.DeadAfterMillisMin}
			primary.server.changeRoster(primary.server.planning(), roster.Change{Policy: policy}, nil)
		})
		synctest.Wait()
		add := &pb.Request{Body: &pb.Request_JoinTokens{JoinTokens: &pb.JoinTokensRequest{Add: &pb.JoinToken{Id: 1, Key: key}}}}
		listed := (<-primary.ask(add, time.Time{})).GetJoinTokens().GetTokens()
		require.Len(t, listed, 1)
		require.Empty(t, listed[0].GetKey())
		require.Equal(t, roles.Administrator, roles.OfRequest(add))

		lookup := &pb.Request{Body: &pb.Request_JoinKey{JoinKey: &pb.JoinKeyRequest{Id: 1}}}
		require.Equal(t, roles.OnlyNode, roles.OfRequest(lookup))
		primary.holds(true)
		response := primary.ask(lookup, time.Time{})
		synctest.Wait()
		require.Empty(t, response)
		primary.holds(false)
		require.Equal(t, key, (<-response).GetJoinTokens().GetTokens()[0].GetKey())

		checkpoint, err := encodeCheckpoint(primary.state(), 1)
		require.NoError(t, err)
		restored, _, err := decodeCheckpoint(checkpoint)
		require.NoError(t, err)
		require.Equal(t, []roster.Token{{ID: 1, Key: string(key)}}, restored.Roster().Tokens)
	})
}
