package bucket

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEndpointPrecedence(t *testing.T) {
	store := mock(t)
	const keys = "aws_access_key_id = key\naws_secret_access_key = secret\n"
	for variable, text := range map[string]string{
		"AWS_SHARED_CREDENTIALS_FILE": "[default]\n" + keys + "[named]\n" + keys + "[nested]\n" + keys +
			"[own]\n" + keys + "endpoint_url = https://127.0.0.1:4\n",
		"AWS_CONFIG_FILE": `[default]
endpoint_url = https://127.0.0.1:1
[profile named]
endpoint_url = https://127.0.0.1:2
[profile nested]
endpoint_url = https://127.0.0.1:2
services = local
[services local]
s3 =
  endpoint_url = https://127.0.0.1:3
sts =
  endpoint_url = https://127.0.0.1:9
`,
	} {
		path := filepath.Join(t.TempDir(), "file")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		t.Setenv(variable, path)
	}
	for _, c := range []struct{ variable, value, query, port string }{ // each case adds to the earlier ones
		{"AWS_ENDPOINT_URL", "", "", "1"},
		{"AWS_PROFILE", "named", "", "2"},
		{"AWS_PROFILE", "nested", "", "3"},
		{"AWS_PROFILE", "own", "", "4"},
		{"AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "missing"), "", "4"},
		{"AWS_ENDPOINT_URL", "https://127.0.0.1:5", "", "5"},
		{"AWS_ENDPOINT_URL_S3", "https://127.0.0.1:6", "", "6"},
		{"AWS_PROFILE", "", "&endpoint=127.0.0.1:7", "7"},
	} {
		t.Setenv(c.variable, c.value)
		check := func(r *http.Request, store transport) (*http.Response, error) {
			require.Equal(t, "127.0.0.1:"+c.port, r.URL.Host)
			return store(r)
		}
		b := store.open(t, "s3://backups?credentials=profile"+c.query, check)
		require.NoError(t, b.Write(t.Context(), "x", nil))
	}
}
