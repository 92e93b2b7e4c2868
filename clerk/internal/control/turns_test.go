package control

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A shard learns nothing from a commit with wire.RunIsCutShort, so that flag must not outlast its run.
func TestOnlyTheRunThatWasCutShortHasTheFlag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := &Shared{Link: &link.Link{Env: env.Machine()}}
		shared.Init()
		var call Turns
		call.begin(t.Context(), shared, false)
		// The call needs no router while its priority is known, and virtual time keeps that from changing.
		call.provisional = false
		call.priorityAt = callOrigin
		commitHasFlag := func() bool {
			request := &pb.Request{Body: &pb.Request_CommitNow{CommitNow: &pb.CommitOnePhaseRequest{}}}
			call.Annotate(request)
			return request.GetRunFlags()&wire.RunIsCutShort != 0
		}

		first := &Run{Set: &workset.Set{}, IsCutShort: true}
		call.BeginRun(first)
		call.Observe(Event{Kind: Revalidating, Run: first})
		require.True(t, commitHasFlag())

		call.BeginRun(&Run{Set: &workset.Set{}})
		require.False(t, commitHasFlag())
	})
}
