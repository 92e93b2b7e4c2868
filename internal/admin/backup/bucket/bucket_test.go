package bucket

import (
	"encoding/pem"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/backup"
)

// serve starts an object store, and returns its endpoint.
func serve(t *testing.T, handler http.Handler) string {
	t.Helper()
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	authority := filepath.Join(t.TempDir(), "ca.crt")
	require.NoError(t, os.WriteFile(authority, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	t.Setenv("AWS_CA_BUNDLE", authority)
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	return server.URL
}

func TestBucket(t *testing.T) {
	memory := s3mem.New()
	require.NoError(t, memory.CreateBucket("backups"))
	endpoint := serve(t, gofakes3.New(memory).Server())
	b, err := Open("s3://backups/one/two?endpoint="+endpoint, Options{})
	require.NoError(t, err)
	other, err := Open("s3://backups/one?endpoint="+endpoint, Options{})
	require.NoError(t, err)
	large := []byte(strings.Repeat("0123456789abcdef", 20<<16)) // more than one part of an upload
	for name, data := range map[string][]byte{"small": []byte("small"), "large": large, "empty": {}} {
		require.NoError(t, b.Write(t.Context(), name, data))
		got, err := b.Read(t.Context(), name, int64(len(large)))
		require.NoError(t, err)
		require.True(t, string(data) == string(got), name)
	}
	require.NoError(t, other.Write(t.Context(), "else", nil))
	names, err := b.List(t.Context())
	require.NoError(t, err)
	require.Equal(t, map[string]int64{"small": 5, "large": int64(len(large)), "empty": 0}, names)
	names, err = other.List(t.Context())
	require.NoError(t, err)
	require.Equal(t, map[string]int64{"else": 0}, names)
	_, err = b.Read(t.Context(), "small", 4)
	require.ErrorIs(t, err, backup.ErrDamaged)
	require.NoError(t, b.Remove(t.Context(), "small"))
	_, err = b.Read(t.Context(), "small", 5)
	require.ErrorIs(t, err, fs.ErrNotExist)
	_, err = backup.ReadManifest(t.Context(), b)
	require.ErrorIs(t, err, backup.ErrNone)
	require.ErrorContains(t, err, b.String())
	missing, err := Open("s3://missing/one?endpoint="+endpoint, Options{})
	require.NoError(t, err)
	require.ErrorContains(t, missing.Write(t.Context(), "x", nil), "bucket missing")
}

// TestRefused: the error includes the store's reason, and is not mistaken for a missing backup.
func TestRefused(t *testing.T) {
	endpoint := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(http.StatusForbidden)
		_, _ = w.Write([]byte(`<Error><Code>SignatureDoesNotMatch</Code><Message>the secret key is wrong</Message></Error>`))
	}))
	b, err := Open("s3://backups?endpoint="+endpoint, Options{})
	require.NoError(t, err)
	_, err = b.Read(t.Context(), "x", 1)
	require.ErrorContains(t, err, "the secret key is wrong")
	require.NotErrorIs(t, err, fs.ErrNotExist)
	require.ErrorContains(t, b.Write(t.Context(), "x", nil), "the secret key is wrong")
	_, err = b.List(t.Context())
	require.ErrorContains(t, err, "the secret key is wrong")
}

func TestAddresses(t *testing.T) {
	for _, variable := range []string{"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_CA_BUNDLE", "AWS_SECRET_ACCESS_KEY"} {
		t.Setenv(variable, "")
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	_, err := Open("s3://backups", Options{})
	require.ErrorIs(t, err, ErrAddress)
	require.ErrorContains(t, err, "AWS_SECRET_ACCESS_KEY")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	for address, says := range map[string]string{
		"s3:///x": "need s3://BUCKET/PREFIX", "s3://b?bucket=x": "the parameters are", "s3://b?endpoint=ftp://x": "need https://HOST:PORT",
		"s3://b/a#1": "fragment", "s3://b?credentials=any": "need env, profile or role", "s3://b": "",
	} {
		_, err := Open(address, Options{})
		if says == "" {
			require.NoError(t, err, address)
			continue
		}
		require.ErrorIs(t, err, ErrAddress)
		require.ErrorContains(t, err, says)
	}
	_, err = Open("s3://backups?endpoint=http://store.example:9000", Options{})
	require.ErrorIs(t, err, ErrInsecure)
	for address, insecure := range map[string]bool{"http://store.example:9000": true, "http://127.0.0.1:9000": false} {
		_, err = Open("s3://backups?endpoint="+address, Options{Insecure: insecure})
		require.NoError(t, err)
	}
}
