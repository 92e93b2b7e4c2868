package clerk

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// The introductions warn of gRPC's handler on the default mux for exactly as long as gRPC registers it.
func TestHandlerOnTheDefaultMuxIsDocumented(t *testing.T) {
	_, pattern := http.DefaultServeMux.Handler(
		httptest.NewRequestWithContext(t.Context(), "GET", "/debug/requests", nil))
	require.NotEmpty(t, pattern, "remove the warnings and this test")
	for _, path := range []string{"../docs/guide/TRANSACTIONS.md", "../cluster/doc.go", "doc.go"} {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Regexp(t, "(?s)"+pattern+".*grpcnotrace|grpcnotrace.*"+pattern, string(text), path)
	}
}
