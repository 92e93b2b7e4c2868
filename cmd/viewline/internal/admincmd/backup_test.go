package admincmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func TestLocationsWithColonsAreDirectories(t *testing.T) {
	for _, place := range []string{"./nfs://x", "/mnt/a:/b", "C:/backups", "2027-01-31T12:00:00Z/main", "daily-12:00"} {
		_, err := (&app{&cli.App{}}).openLocation(place)
		require.NoError(t, err, place)
	}
}
