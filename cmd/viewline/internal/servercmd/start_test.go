package servercmd

import (
	"bytes"
	"testing"

	"github.com/viewline/viewline/internal/admin/operator"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/node/server"
)

func TestStartListensOnTheDefaultCoordinatorAddress(t *testing.T) {
	flags := (&app{new(cli.App)}).startCommand().Flags()
	require.Equal(t, "127.0.0.1:7001", flags.Lookup("listen").DefValue)
	require.Equal(t, "127.0.0.1:7001", cli.DefaultCoordinators()[0])
	require.Equal(t, "viewline-data", flags.Lookup("dir").DefValue)
}

func TestStartPrintsWhatToTryNext(t *testing.T) {
	printed := func(address string, coordinators ...string) string {
		var out bytes.Buffer
		a := &app{&cli.App{Streams: cli.Streams{Out: &out}, Coordinators: coordinators}}
		require.NoError(t, a.writeStarted("data", &server.Store{Address: address, Created: true}, "", &storeConsole{}))
		return out.String()
	}
	defaults := cli.DefaultCoordinators()
	require.Contains(t, printed(defaults[0], defaults...), "try:\n  viewline put greeting hello\n  viewline get greeting\n")
	require.Contains(t, printed(defaults[0], "127.0.0.1:9"), "export VIEWLINE_COORDINATORS="+defaults[0], "the variable names another cluster")
	require.Contains(t, printed(defaults[1], defaults...), "export VIEWLINE_COORDINATORS="+defaults[1])
	require.Contains(t, printed("192.0.2.1:9", defaults...), "viewline get --insecure greeting")
	t.Setenv("VIEWLINE_IDENTITY", "of-another-cluster")
	require.Contains(t, printed(defaults[0], defaults...), "unset VIEWLINE_IDENTITY\n")
}

func TestStartForRestoreSuggestsTheNextStep(t *testing.T) {
	var out bytes.Buffer
	a := &app{&cli.App{Streams: cli.Streams{Out: &out}}}
	require.NoError(t, a.writeStarted("data", &server.Store{Address: "127.0.0.1:9001", Restoring: true}, "", &storeConsole{}))
	require.Contains(t, out.String(), "viewline restore LOCATION\n")

	code, hint := cli.Classify(a.addStartHint(&startFlags{}, operator.ErrNotForRestore), "viewline")
	require.Equal(t, cli.ExitRefused, code)
	require.Contains(t, hint, "without --for-restore")
}
