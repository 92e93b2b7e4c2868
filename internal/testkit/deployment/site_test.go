//go:build e2e && linux

package deployment

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testkit/namespaces"
)

// site is a private network with DNS, in which pods run.
type site struct {
	*testing.T
	directory string
	network   *namespaces.Network
	names     *nameServer
	search    string // the rest of resolv.conf
}

// pod is a Kubernetes pod, or a Compose service.
type pod struct {
	name           string // in DNS
	initContainers []container
	container      container
	prepareVolumes func()
	// live are the probes that must not depend on other pods.
	live                    []func() error
	ready                   func() error
	readyDelay, gracePeriod time.Duration

	host    *namespaces.Host
	process *exec.Cmd
	started time.Time
	exited  chan struct{}
}

func newSite(t *testing.T, dnsLag time.Duration) *site {
	if *binary == "" {
		t.Skip("run make deployments")
	}
	t.Parallel()
	network, err := namespaces.Open()
	require.NoError(t, err)
	s := &site{T: t, directory: t.TempDir(), network: network, names: &nameServer{lag: dnsLag}}
	require.NoError(t, os.Mkdir(s.path("root"), 0o755))
	var socket *net.UDPConn
	require.NoError(t, network.Do(func() error {
		socket, err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(nameServerAddress), Port: 53})
		return err
	}))
	go s.names.serve(socket)
	t.Cleanup(func() {
		socket.Close()
		network.Close()
		if logs, _ := filepath.Glob(s.path("*.log")); t.Failed() {
			for _, path := range logs {
				log, _ := os.ReadFile(path)
				t.Logf("%s:\n%s", filepath.Base(path), log[max(0, len(log)-3000):])
			}
		}
	})
	return s
}

func (s *site) path(name string) string { return filepath.Join(s.directory, name) }

// tool returns a command that ignores the user's configuration.
func (s *site) tool(name string, arguments ...string) *exec.Cmd {
	command := exec.Command(name, arguments...)
	command.Env = []string{"HOME=" + s.directory}
	return command
}

// output runs a command in the namespace of do, and returns its standard output.
func output(do func(func() error) error, command *exec.Cmd) (string, error) {
	var out, messages strings.Builder
	command.Stdout, command.Stderr = &out, &messages
	if err := do(command.Run); err != nil {
		return "", fmt.Errorf("%w: %s%s", err, &out, &messages)
	}
	return out.String(), nil
}

func (s *site) must(out string, err error) string {
	s.Helper()
	require.NoError(s, err)
	return out
}

func (s *site) run(name string, arguments ...string) string {
	s.Helper()
	return s.must(output(s.network.Do, s.tool(name, arguments...)))
}

// background starts a command that is killed when the test ends.
func (s *site) background(name string, do func(func() error) error, command *exec.Cmd) (exited chan struct{}) {
	log, err := os.OpenFile(s.path(name+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(s, err)
	defer log.Close()
	command.Stdout, command.Stderr, exited = log, log, make(chan struct{})
	require.NoError(s, do(command.Start))
	go func() {
		command.Wait()
		close(exited)
	}()
	s.Cleanup(func() {
		command.Process.Kill()
		<-exited
	})
	return exited
}

func (s *site) await(what string, check func() error) {
	s.Helper()
	deadline := time.Now().Add(time.Minute + s.names.lag)
	for err := check(); err != nil; err = check() {
		require.True(s, time.Now().Before(deadline), "%s: %v", what, err)
		time.Sleep(200 * time.Millisecond)
	}
}

func (s *site) command(p *pod, c container) *exec.Cmd {
	assert.NotZero(s, c.User, "%s runs as root", p.name)
	c.Root, c.Files = s.path("root"), map[string]string{
		"/etc/hosts":       "127.0.0.1 localhost\n" + p.host.Address() + " " + p.name + "\n",
		"/etc/resolv.conf": "nameserver " + nameServerAddress + "\n" + s.search,
	}
	return c.command()
}

// exec runs viewline with the user, environment, mounts and network of a pod's container.
func (s *site) exec(p *pod, arguments ...string) (string, error) {
	c := p.container
	c.Args = arguments
	return output(p.host.Do, s.command(p, c))
}

// connect gives a pod an address that no pod has had.
func (s *site) connect(p *pod) {
	var err error
	p.host, err = s.network.Add()
	require.NoError(s, err)
}

// start does not restart a container that exits, so that a crash fails the test.
func (s *site) start(pods ...*pod) {
	for _, p := range pods {
		if p.host == nil {
			s.connect(p)
		}
		s.names.set(p.name, p.host.Address(), time.Now())
		p.prepareVolumes()
		for _, c := range p.initContainers {
			s.must(output(p.host.Do, s.command(p, c)))
		}
		p.process, p.started = s.command(p, p.container), time.Now()
		p.exited = s.background(p.name, p.host.Do, p.process)
	}
}

func (s *site) awaitLive(p *pod) {
	for _, probe := range p.live {
		s.await(p.name+" is live", probe)
	}
}

func (s *site) awaitReady(pods ...*pod) {
	s.Helper()
	for _, p := range pods {
		s.awaitLive(p)
		time.Sleep(time.Until(p.started.Add(p.readyDelay)))
		s.await(p.name+" is ready", p.ready)
	}
}

func (s *site) stop(pods ...*pod) { s.terminate(0, pods...) }

// terminate requires pods to exit with a code after SIGTERM, within their grace period.
func (s *site) terminate(code int, pods ...*pod) {
	for _, p := range pods {
		require.NoError(s, p.process.Process.Signal(syscall.SIGTERM), p.name)
	}
	for _, p := range pods {
		select {
		case <-p.exited:
			require.Equal(s, code, p.process.ProcessState.ExitCode(), p.name)
		case <-time.After(p.gracePeriod):
			s.Fatalf("%s has not exited after SIGTERM", p.name)
		}
		s.disconnect(p)
	}
}

// crash ends a pod like the loss of its machine: its connections are not closed.
func (s *site) crash(p *pod) {
	s.disconnect(p)
	require.NoError(s, p.process.Process.Kill(), p.name)
	<-p.exited
}

func (s *site) disconnect(p *pod) {
	require.NoError(s, s.network.Remove(p.host))
	s.names.set(p.name, "", time.Now())
	p.host = nil
}

func (s *site) deleteVolume(p *pod) {
	at := slices.IndexFunc(p.container.Mounts, func(m mount) bool { return m.Target == workingDirectory })
	require.NoError(s, os.RemoveAll(p.container.Mounts[at].Source))
}

// request sends a request to a pod, whichever host its URL names, and returns the body if the status is 200.
func (s *site) request(p *pod, config *tls.Config, request *http.Request) (string, error) {
	address := net.JoinHostPort(p.host.Address(), request.URL.Port())
	dial := func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
		err = s.network.Do(func() error {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
	config = cmp.Or(config, &tls.Config{InsecureSkipVerify: true}) // like the kubelet
	transport := &http.Transport{DialContext: dial, TLSClientConfig: config, DisableKeepAlives: true}
	response, err := (&http.Client{Transport: transport, Timeout: 30 * time.Second}).Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), err
}

func (s *site) get(p *pod, config *tls.Config, url string) (string, error) {
	request, err := http.NewRequest(http.MethodGet, url, nil)
	require.NoError(s, err)
	return s.request(p, config, request)
}
