//go:build e2e && unix

package main

import (
	"bufio"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/parts/access/certs"
)

// tlsService is a one-node cluster with TLS, set up by init.
type tlsService struct {
	t                                  *testing.T
	address, data, identity, authority string
}

func newTLSService(t *testing.T) *tlsService {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := &tlsService{t: t, address: listener.Addr().String(), data: filepath.Join(t.TempDir(), "data")}
	require.NoError(t, listener.Close())
	file := filepath.Join(t.TempDir(), "cluster.toml")
	layout := "directory = %[1]q\n[[coordinator]]\nreplica = 1\naddress = %[2]q\n[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = %[2]q\n"
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, layout, s.data, s.address), 0o600))
	got := execute(t, "", "init", "--tls", file)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	nodes, err := filepath.Glob(filepath.Join(s.data, "nodes", "*"))
	require.NoError(t, err)
	s.identity, s.authority = nodes[0], filepath.Join(s.data, "authority")
	return s
}

func (s *tlsService) arguments() []string {
	return []string{
		"node", "--admin", "127.0.0.1:0",
		"--config", filepath.Join(s.data, "coordinator-1", "node.toml"), "--config", filepath.Join(s.data, "shard-1-1", "node.toml"),
	}
}

// start runs the node as a process. awaitLog returns the submatches of the next matching line of its log.
func (s *tlsService) start() (node *exec.Cmd, log io.Closer, awaitLog func(pattern string) []string) {
	node = exec.CommandContext(s.t.Context(), os.Args[0], s.arguments()...)
	pipe, err := node.StderrPipe()
	require.NoError(s.t, err)
	require.NoError(s.t, node.Start())
	s.t.Cleanup(func() { _ = node.Wait() })
	require.NoError(s.t, pipe.(*os.File).SetReadDeadline(time.Now().Add(2*time.Minute)))
	lines := bufio.NewScanner(pipe)
	return node, pipe, func(pattern string) []string {
		for lines.Scan() {
			if found := regexp.MustCompile(pattern).FindStringSubmatch(lines.Text()); found != nil {
				return found
			}
		}
		require.FailNow(s.t, "the log has no "+pattern)
		return nil
	}
}

func (s *tlsService) client(arguments ...string) result {
	return execute(s.t, "", append(arguments, "--coordinators", s.address, "--identity", filepath.Join(s.data, "users", "admin"), "--timeout", "1m")...)
}

// setValidity signs the node's certificate again for another period.
func (s *tlsService) setValidity(from, until time.Duration) {
	ca, err := tls.LoadX509KeyPair(filepath.Join(s.authority, certs.AuthoritiesFile), filepath.Join(s.authority, certs.AuthorityKeyFile))
	require.NoError(s.t, err)
	file := filepath.Join(s.identity, certs.CertificateFile)
	own, err := tls.LoadX509KeyPair(file, filepath.Join(s.identity, certs.KeyFile))
	require.NoError(s.t, err)
	own.Leaf.NotBefore, own.Leaf.NotAfter = time.Now().Add(from), time.Now().Add(until)
	data, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	require.NoError(s.t, err)
	require.NoError(s.t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: data}), 0o600))
}

func TestNodeSurvivesSIGHUPAndAClosedLog(t *testing.T) {
	s := newTLSService(t)
	node, log, awaitLog := s.start()
	awaitLog("msg=serving")
	require.NoError(t, node.Process.Signal(syscall.SIGHUP))
	require.NoError(t, log.Close())
	require.Equal(t, result{}, s.client("put", "k", "v"))
	require.NoError(t, node.Process.Signal(syscall.SIGTERM)) // which is logged
	require.NoError(t, node.Wait())
}

func TestNotYetValidCertificateIsATransientError(t *testing.T) {
	s := newTLSService(t)
	s.setValidity(time.Hour, 2*time.Hour)
	got := execute(t, "", s.arguments()...)
	require.Equal(t, cli.ExitServer, got.code, got.err)
	require.Contains(t, got.err, "not valid yet")
	require.Equal(t, cli.ExitUsage, execute(t, "", "cert", "show", s.identity).code)
}

func TestNodeReportsAnExpiredCertificateUntilRenewal(t *testing.T) {
	s := newTLSService(t)
	_, _, awaitLog := s.start()
	admin := awaitLog(`msg="admin port".* address=(\S+)`)[1]
	probe := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}} // as the kubelet
	ready := func() string {
		response, err := probe.Get("https://" + admin + "/readyz")
		require.NoError(t, err)
		text, err := io.ReadAll(response.Body)
		require.NoError(t, errors.Join(err, response.Body.Close()))
		return response.Status + ": " + string(text)
	}
	s.setValidity(-time.Hour, 10*time.Second)
	awaitLog(`level=ERROR msg="the certificate has expired"`)
	require.Regexp(t, "^503 .*the certificate has expired", ready())
	got := s.client("put", "k", "v")
	require.Equal(t, cli.ExitUnavailable, got.code)
	require.Contains(t, got.err, "renew the node's certificate")
	require.NotContains(t, got.err, "--identity")

	require.Equal(t, cli.ExitOK, execute(t, "", "cert", "node", s.address, "--authority", s.authority, "--out", s.identity, "--renew").code)
	awaitLog("loaded new certificates")
	require.Equal(t, result{}, s.client("put", "k", "v"))
	require.Equal(t, "200 OK: ok\n", ready())
}
