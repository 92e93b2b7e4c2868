package server

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/provision"
)

func TestBlockedAuditFileStopsOnlyAdministration(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.useNewToken()
		f.start(1)
		audit, blocked, c := f.nodes[1].node.audit, make(chan struct{}), f.manager(1)
		audit.Queue().Then(func() { <-blocked })
		_, _, err := c.CreateToken(f.ctx, time.Hour)
		require.NoError(f, err, "its record is queued")
		for !audit.Queue().Full() {
			audit.Queue().Then(func() {})
		}
		limited, cancel := context.WithTimeout(f.ctx, 2*time.Second)
		defer cancel()
		_, _, err = c.CreateToken(limited, time.Hour)
		require.ErrorContains(f, err, "audit log is blocked")
		f.put(1)
		tokens, err := c.Tokens(f.ctx)
		require.NoError(f, err)
		require.Len(f, tokens, 2, "with the founding token")

		require.NoError(f, f.stop(1))
		close(blocked)
		require.True(f, audit.Queue().Wait())
		text, err := os.ReadFile(filepath.Join(f.directory(1), defaultAuditFile))
		require.NoError(f, err)
		require.Equal(f, len(tokens), strings.Count(string(text), `"audit":"add-join-token"`))
	})
}
