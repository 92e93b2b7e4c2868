package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func TestGatewayRejectsBadFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, row := range []struct {
		line string
		code int
		err  string
	}{
		{"gateway --listen :0", cli.ExitRefused, "--tls-cert, --tls-key and --identity"},
		{"start --http 0.0.0.0:0", cli.ExitRefused, "not a loopback address"},
		{"gateway --listen 7080", cli.ExitUsage, "not HOST:PORT"},
		{"gateway --tls-cert a.crt", cli.ExitUsage, "must be used together"},
		{"gateway --tls-cert a.crt --tls-key a.key", cli.ExitUsage, "a.crt"},
		{"gateway --idempotency-prefix=" + strings.Repeat("p", 1025), cli.ExitUsage, "1 to 1024 bytes"},
		{"gateway --idempotency-ttl 0", cli.ExitUsage, "must be positive"},
		{"gateway --allow-host db:7080", cli.ExitUsage, "only the name"},
	} {
		got := execute(t, "", strings.Fields(row.line)...)
		require.Equal(t, row.code, got.code, got.err)
		require.Contains(t, got.err, row.err)
	}
	require.NoDirExists(t, "viewline-data")
}
