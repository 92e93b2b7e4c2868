package cluster_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// An application that serves the default mux publishes what the dependencies of cluster and clerk register there.
func TestDefaultMuxHasOnlyDocumentedRoutes(t *testing.T) {
	manual, err := os.ReadFile("../docs/guide/TRANSACTIONS.md")
	require.NoError(t, err)
	for path, registered := range map[string]bool{
		"/debug/requests": true, "/debug/events": true, "/debug/vars": true,
		"/debug/pprof/": false, "/debug/pprof/cmdline": false, "/debug/pprof/heap": false, "/metrics": false, "/": false,
	} {
		_, pattern := http.DefaultServeMux.Handler(httptest.NewRequestWithContext(t.Context(), "GET", path, nil))
		require.Equal(t, registered, pattern != "", path)
		if registered {
			require.Contains(t, string(manual), "`"+path+"`")
		}
	}
}
