package main

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestHealth(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/ready", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/unready", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "it lags", http.StatusServiceUnavailable)
	})
	mux.HandleFunc("/silent", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	mux.Handle("/moved", http.RedirectHandler("/ready", http.StatusFound))
	plain, secure := httptest.NewServer(mux), httptest.NewTLSServer(mux)
	defer plain.Close()
	defer secure.Close()
	for line, want := range map[string]result{
		plain.URL + "/ready":                 {out: "ok\n"},
		secure.URL + "/ready -o json":        {out: `"healthy": true`},
		secure.URL + "/unready":              {code: cli.ExitUnavailable, err: `status 503: "it lags"`},
		plain.URL + "/moved":                 {code: cli.ExitUnavailable, err: "status 302"},
		plain.URL + "/silent --timeout 10ms": {code: cli.ExitUnavailable, err: "check the URL"},
		plain.Listener.Addr().String():       {code: cli.ExitUsage, err: "is not a URL"},
	} {
		got := execute(t, "", strings.Fields("health "+line)...)
		require.Equal(t, want.code, got.code, "%s: %s", line, got.err)
		require.Contains(t, got.out, want.out, line)
		require.Contains(t, got.err, want.err, line)
	}
}

func TestCertPrintsAnArchive(t *testing.T) {
	t.Chdir(t.TempDir())
	succeed(t, "", "cert", "authority", "--cluster", someCluster, "--out", "ca")
	archive := tar.NewReader(strings.NewReader(succeed(t, "", "cert", "user", "ann", "--authority=ca", "--out=-")))
	for _, name := range []string{"ca.crt", "tls.crt", "tls.key"} {
		header, err := archive.Next()
		require.NoError(t, err)
		require.Equal(t, name, header.Name)
		require.EqualValues(t, 0o600, header.Mode)
		content, err := io.ReadAll(archive)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(name, content, 0o600))
	}
	_, err := archive.Next()
	require.ErrorIs(t, err, io.EOF)
	require.Contains(t, succeed(t, "", "cert", "show", "."), "user ann of cluster "+someCluster)
	requireUsageErrors(t, []usageCase{{"cert user a/b --authority ca --out -", "not a valid user"}})
}

func TestCertFetch(t *testing.T) {
	const addresses = "127.0.0.1:9001,127.0.0.1:9002"
	t.Chdir(t.TempDir())
	t.Setenv("VIEWLINE_COORDINATORS", addresses)
	for _, name := range []string{"token", "other"} {
		require.NoError(t, os.WriteFile(name, []byte(succeed(t, "", "nodes", "token", "--new")), 0o600))
	}
	requireUsageErrors(t, []usageCase{
		{"cert fetch --out ca", "are required"},
		{"cert fetch --out ca --token-file missing", "open missing"},
		{"cert fetch --out ca --token-file token --coordinators 9", `"9"`},
		{"cert fetch --out ca --token-file token --ca-fingerprint abc", "64 hexadecimal digits"},
		{"cert install .", "no such file"},
	})
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		flags := []string{"--join", addresses, "--expect", "2", "--token-file", "token"}
		startInProcess(t, "1", "127.0.0.1:9001", flags...)
		got := execute(t, "", "cert", "fetch", "--token-file=token", "--out=ca", "--timeout=600ms")
		require.Equal(t, cli.ExitUnavailable, got.code)
		require.Contains(t, got.err, "has not formed yet")
		wrong := "--ca-fingerprint=" + strings.Repeat("0", 64)
		got = execute(t, "", "cert", "fetch", wrong, "--out=ca", "--timeout=600ms")
		require.Equal(t, cli.ExitUnavailable, got.code, "a waiting founder has no CA to compare")
		require.Contains(t, got.err, "has not formed yet")

		startInProcess(t, "2", "127.0.0.1:9002", flags...)
		for range 2 { // the first one has to wait, and the second replaces the file
			succeed(t, "", "cert", "fetch", "--token-file=token", "--out=ca")
			want, _ := os.ReadFile("1/join-ca/ca.crt")
			fetched, err := os.ReadFile("ca/ca.crt")
			require.NoError(t, err)
			require.Equal(t, want, fetched)
			require.NoError(t, os.WriteFile("ca/ca.crt", []byte("outdated"), 0o600))
		}

		began := time.Now()
		for _, flags := range [][]string{{"--token-file=other"}, {wrong, "--token-file=token"}} {
			got = execute(t, "", append([]string{"cert", "fetch", "--out=refused", "--timeout=1m"}, flags...)...)
			require.Equal(t, cli.ExitRefused, got.code, got.err)
			require.Less(t, time.Since(began), time.Minute)
			require.NoDirExists(t, "refused")
		}

		want, err := os.ReadFile("1/join-ca/ca.crt")
		require.NoError(t, err)
		block, _ := pem.Decode(want)
		fingerprint := fmt.Sprintf("%x", sha256.Sum256(block.Bytes))
		require.Contains(t, succeed(t, "", "cert", "show", "1/tls"), "CA fingerprint: "+fingerprint+"\n")
		got = execute(t, "", "cert", "fetch", wrong, "--ca-fingerprint", fingerprint, "--out=refused")
		require.Equal(t, cli.ExitRefused, got.code, "the node lacks the first of the two CAs")
		succeed(t, "", "cert", "fetch", "--ca-fingerprint", fingerprint, "--token-file=missing", "--out=ca")
		fetched, err := os.ReadFile("ca/ca.crt")
		require.NoError(t, err)
		require.Equal(t, want, fetched)
	})
}
