package admincmd

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
)

func TestDeniedRevertSaysHowToFinishOrUndo(t *testing.T) {
	commands := revertCommands{directory: "fix", canBeExact: true, canUndoExactly: true}
	hint := commands.unfinishedHint(revert.Report{Create: 3, Reverted: 2}, clerk.ErrDenied)
	require.Regexp(t,
		"2 of 3 keys .* get the grant .* --resume fix --apply\n.* --undo fix --apply$", hint)
}

func TestSlowRevertNamesTheRemedies(t *testing.T) {
	hint := revertCommands{directory: "fix"}.unfinishedHint(revert.Report{Create: 3}, context.DeadlineExceeded)
	require.Regexp(t, "--timeout .* --batch-kib", hint)
}
