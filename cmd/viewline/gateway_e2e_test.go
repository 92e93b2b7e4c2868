//go:build e2e && unix

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const httpExamples = "../../examples/http"

// startHTTP runs a command that serves HTTP, and returns its URL. The command must exit cleanly on SIGTERM.
func startHTTP(t *testing.T, arguments ...string) string {
	t.Helper()
	binary, err := os.Executable()
	require.NoError(t, err)
	command := exec.Command(binary, append(arguments, "--listen", "127.0.0.1:0", "-o", "json")...)
	command.Stderr = os.Stderr
	out, err := command.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, command.Start())
	t.Cleanup(func() {
		assert.NoError(t, command.Process.Signal(syscall.SIGTERM))
		assert.NoError(t, command.Wait())
	})
	var started struct{ HTTP string }
	require.NoError(t, json.NewDecoder(out).Decode(&started))
	return started.HTTP
}

func needPrograms(t *testing.T, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
}

// runExample runs a program in the directory of the examples, and returns its output.
func runExample(t *testing.T, program string, arguments ...string) string {
	t.Helper()
	return runExampleIn(t, httpExamples, program, arguments...)
}

func runExampleIn(t *testing.T, directory, program string, arguments ...string) string {
	t.Helper()
	command := exec.CommandContext(t.Context(), program, arguments...)
	command.Dir, command.Env = directory, append(os.Environ(), "no_proxy=*", "PYTHONDONTWRITEBYTECODE=1")
	out, err := command.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

func TestHTTPExamples(t *testing.T) {
	needPrograms(t, "curl", "python3", "node")
	t.Run("today", func(t *testing.T) { testHTTPExamples(t, httpExamples) })
	t.Run("released", func(t *testing.T) {
		testHTTPExamples(t, filepath.Join(testutil.UnpackRelease(t, "examples/http"), "examples", "http"))
	})
}

func testHTTPExamples(t *testing.T, directory string) {
	address := startHTTP(t, "start", "--dir", filepath.Join(t.TempDir(), "data"), "--http", "127.0.0.1:0")
	require.Regexp(t, `(?s)\nhello\n.*"demo/greeting","value":"hello again".*"demo/visitor","value":"curl".*"demo/visits","value":"1"`,
		runExampleIn(t, directory, "sh", "curl.sh", address))
	require.Equal(t, "account/alice 90\naccount/bob 10\n", runExampleIn(t, directory, "python3", "transfer.py", address))
	for _, want := range []string{"booked by alice\n", "booked by alice\n", "booked by alice\n", "sold out\n"} {
		require.Equal(t, want, runExampleIn(t, directory, "node", "watch.mjs", address))
	}
}

func TestGatewayServesHTTPSWithTokens(t *testing.T) {
	needPrograms(t, "python3")
	directory := t.TempDir()
	c := clustertest.Start(t, cluster.Options{Directory: directory, Coordinators: 1, Shards: 1, Replicas: 1, TLS: true})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	user := func(words ...string) string {
		got := execute(t, "", append([]string{"user", "--identity", c.Identity()}, words...)...)
		require.Equal(t, cli.ExitOK, got.code, got.err)
		return strings.TrimSpace(got.out)
	}
	user("add", "alice", "write:account/", "write:viewline/idempotency/alice/")
	token := user("token", "alice")
	nodes, err := filepath.Glob(filepath.Join(directory, "nodes", "*"))
	require.NoError(t, err)
	authority, err := os.ReadFile(filepath.Join(c.Identity(), "ca.crt"))
	require.NoError(t, err)
	identity := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(identity, "ca.crt"), authority, 0o600))
	address := startHTTP(t, "gateway", "--identity", identity, "--tls-cert", filepath.Join(nodes[0], "tls.crt"), "--tls-key", filepath.Join(nodes[0], "tls.key"))
	require.True(t, strings.HasPrefix(address, "https://"), address)
	testutil.Eventually(t, "the shard accepts the token", func() bool {
		return execute(t, "", "get", "account/alice", "--identity", identity, "--token", token).code == cli.ExitNotFound
	})
	t.Setenv("VIEWLINE_TOKEN", token)
	t.Setenv("SSL_CERT_FILE", filepath.Join(identity, "ca.crt"))
	require.Equal(t, "account/alice 90\naccount/bob 10\n", runExample(t, "python3", "transfer.py", address))
}

// transfers moves the amounts 1 to 100 from account/N to account/N+1 for N from 0 to 3, in eight threads.
const transfers = `
import sys
from concurrent.futures import ThreadPoolExecutor
from transfer import transfer

with ThreadPoolExecutor(8) as pool:
    list(pool.map(lambda i: transfer(sys.argv[1:], f"account/{i % 4}", f"account/{i % 4 + 1}", i // 4 + 1), range(400)))
`

// A proxy before each gateway drops the response to every third commit. Every 100th successful commit kills a primary.
func TestHTTPTransfersApplyExactlyOnce(t *testing.T) {
	needPrograms(t, "python3")
	c := clustertest.Start(t, cluster.Options{})
	direct := clustertest.Clerk(t, c)
	for i := range 5 {
		require.NoError(t, direct.Put(t.Context(), fmt.Sprint("account/", i), []byte("100000")))
	}
	var responses, commits, replays, kills atomic.Int64
	injectFaults := func(r *http.Response) error {
		if r.Request.URL.Path != "/v1/commit" {
			return nil
		}
		if r.Header.Get("Idempotent-Replayed") != "" {
			replays.Add(1)
		} else if r.StatusCode == http.StatusOK {
			if n := commits.Add(1); n%100 == 0 && n <= 300 {
				group := uint32(n/100) % 3 // each shard, and then the coordinator
				primary, err := c.Primary(t.Context(), group)
				if assert.NoError(t, err) && assert.NoError(t, c.Kill(group, primary)) {
					kills.Add(1)
				}
			}
		}
		if responses.Add(1)%3 == 0 {
			return io.ErrUnexpectedEOF
		}
		return nil
	}
	arguments := []string{"-c", transfers}
	for range 2 {
		target, err := url.Parse(startHTTP(t, "gateway", "--coordinators", strings.Join(c.Endpoints(), ",")))
		require.NoError(t, err)
		proxy := httptest.NewServer(&httputil.ReverseProxy{
			Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }, ModifyResponse: injectFaults,
			ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
		})
		t.Cleanup(proxy.Close)
		arguments = append(arguments, proxy.URL)
	}
	runExample(t, "python3", arguments...)
	t.Logf("%d responses to commits, of which %d were replays", responses.Load(), replays.Load())
	require.EqualValues(t, 3, kills.Load())
	require.Positive(t, replays.Load())
	for i, want := range []string{"94950", "100000", "100000", "100000", "105050"} {
		balance, err := direct.Get(t.Context(), fmt.Sprint("account/", i))
		require.NoError(t, err)
		require.Equal(t, want, string(balance), "account %d", i)
	}
}
