package admincmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
)

func TestDeniedRevertSaysHowToFinishOrUndo(t *testing.T) {
	j := &revertJob{directory: "fix"}
	hint := j.unfinishedHint(revert.Report{Create: 3, Reverted: 2}, clerk.ErrDenied)
	require.Regexp(t, "2 of 3 keys .* get the grant .* --resume fix --apply\n.* --undo fix --apply$", hint)
}
