package features

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/proc"
)

const (
	nodesMax   = 3
	accessFile = "access.json"
	// tokenFile has the token of the gateway's user. The Python client reads it too.
	tokenFile = "user"
	// pollInterval is short, because the row of a restart includes it.
	pollInterval = 2 * time.Millisecond
)

// access is how clients reach the servers. It is kept with a fixture, whose data contain the addresses.
type access struct {
	Nodes    []string
	Gateway  string // also etcd's address for clients
	Password string // keeps other users of the machine out of PostgreSQL
}

func createAccess() (access, error) {
	var addresses []string
	for len(addresses) <= nodesMax {
		address, err := cluster.FreeAddress()
		if err != nil {
			return access{}, err
		}
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	slices.Sort(addresses) // the lowest founds the cluster
	a := access{Nodes: addresses[:nodesMax], Gateway: addresses[nodesMax], Password: rand.Text()}
	text, err := json.Marshal(a)
	if err != nil {
		return a, err
	}
	return a, os.WriteFile(accessFile, text, 0o600)
}

func readAccess() (a access, err error) {
	text, err := os.ReadFile(accessFile)
	if err == nil {
		err = json.Unmarshal(text, &a)
	}
	return a, err
}

// start returns when the side's servers accept requests. An embedded store has none.
func (s *system) start(ctx context.Context) error {
	s.env = []string{"KEY=" + s.data.key(0)}
	switch {
	case s.row.IsEmbedded():
		return nil
	case s.spec.Name == side.Postgres:
		return s.startPostgres(ctx)
	case s.spec.Name == side.Etcd:
		return s.startEtcd(ctx)
	default:
		return s.startViewline(ctx)
	}
}

func (s *system) startViewline(ctx context.Context) error {
	s.options = clerk.Options{Coordinators: s.access.Nodes}
	switch s.Setup {
	case Single:
		s.options.Coordinators = s.access.Nodes[:1]
	case TLS:
		s.options.Identity = "data/0/users/admin"
		if err := s.run(ctx, "viewline nodes token --new >token"); err != nil { // only a new cluster reads it
			return err
		}
	default:
	}
	s.env = append(s.env, "VIEWLINE_COORDINATORS="+s.coordinators(), "VIEWLINE_IDENTITY="+s.options.Identity)
	for i := range s.options.Coordinators {
		if err := s.serve(s.nodeCommand(i), nil); err != nil {
			return err
		}
	}
	if s.Setup != Single {
		if err := s.awaitCommand(ctx, "viewline plan --wait"); err != nil {
			return err
		}
	}
	if s.Setup == TLS {
		if err := s.startGateway(ctx); err != nil {
			return err
		}
	}
	return s.await(ctx, func() error {
		_, err := s.post(ctx, "/v1/read", object{"keys": []string{"a"}})
		return err
	})
}

func (s *system) coordinators() string { return strings.Join(s.options.Coordinators, ",") }

// nodeCommand starts a node. The first one serves HTTP, unless TLS excludes that.
func (s *system) nodeCommand(node int) string {
	command := fmt.Sprintf("exec viewline start --dir data/%d --listen %s", node, s.access.Nodes[node])
	if s.Setup != Single {
		command += fmt.Sprintf(" --join %s --expect %d", s.coordinators(), nodesMax)
	}
	if s.Setup == Raft {
		command += " --backend raft"
	}
	if s.Setup == TLS {
		command += " --token-file token"
	} else if node == 0 {
		command += " --http " + s.access.Gateway
	}
	return command
}

// startGateway starts a gateway of its own, with a user.
func (s *system) startGateway(ctx context.Context) error {
	if _, err := os.Stat(tokenFile); err != nil { // otherwise the fixture has the user
		if err := s.run(ctx, "viewline user add bench write:", "viewline user token bench >"+tokenFile); err != nil {
			return err
		}
	}
	token, err := os.ReadFile(tokenFile)
	if err != nil {
		return err
	}
	s.token = strings.TrimSpace(string(token))
	return s.serve(fmt.Sprintf("exec viewline gateway --listen %s --coordinators %s --identity %s",
		s.access.Gateway, s.coordinators(), s.options.Identity), nil)
}

func (s *system) startEtcd(ctx context.Context) error {
	const command = "exec '%s' --data-dir data --listen-client-urls http://%[2]s --advertise-client-urls http://%[2]s " +
		"--listen-peer-urls http://%[3]s --initial-advertise-peer-urls http://%[3]s --initial-cluster default=http://%[3]s"
	if err := s.serve(fmt.Sprintf(command, s.spec.Etcd, s.access.Gateway, s.access.Nodes[0]), nil); err != nil {
		return err
	}
	return s.await(ctx, func() error {
		_, err := s.send(ctx, http.MethodGet, "/health", nil)
		return err
	})
}

// startPostgres keeps the default settings, apart from JIT compilation, which slows short queries.
func (s *system) startPostgres(ctx context.Context) (err error) {
	const script = `[ -e data/base ] ||
		echo "$PGPASSWORD" | initdb data -U bench -A password --pwfile /dev/stdin -N --no-locale
		exec postgres -D data -h %s -p %s -k '' -c jit=off`
	var user *syscall.Credential
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		user = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(dataDirectory, nobody, nobody); err != nil {
			return err
		}
	}
	if err := os.Setenv("PGPASSWORD", s.access.Password); err != nil {
		return err
	}
	host, port, _ := strings.Cut(s.access.Nodes[0], ":")
	if err := s.serve(fmt.Sprintf(script, host, port), user); err != nil {
		return err
	}
	url := fmt.Sprintf("postgres://bench@%s/postgres?sslmode=disable", s.access.Nodes[0])
	s.env = append(s.env, "URL="+url)
	if s.pool, err = pgxpool.New(ctx, fmt.Sprint(url, "&pool_max_conns=", concurrency)); err != nil {
		return err
	}
	return s.await(ctx, func() error { return s.pool.Ping(ctx) })
}

// serve starts a script that runs until stopServers. A nil user is that of this process.
func (s *system) serve(script string, user *syscall.Credential) error {
	command := exec.Command("sh", "-ec", script)
	server, err := proc.Start(command, proc.Options{
		Log: fmt.Sprintf("%d.log", len(s.servers)),
		Launch: func(*exec.Cmd) error {
			command.SysProcAttr.Credential = user
			return command.Start()
		},
	})
	if err == nil {
		s.servers = append(s.servers, server)
	}
	return err
}

// await repeats a call until it succeeds, or a server exits.
func (s *system) await(ctx context.Context, call func() error) error {
	for {
		err := call()
		if err == nil {
			return nil
		}
		for _, server := range s.servers {
			if !server.Running() {
				return fmt.Errorf("a server has exited: %w; its log ends with:\n%s", err, server.LogTail(2000))
			}
		}
		if end := env.Sleep(ctx, env.Machine(), pollInterval); end != nil {
			return fmt.Errorf("waiting for the servers: %w", errors.Join(end, err))
		}
	}
}

func (s *system) awaitCommand(ctx context.Context, command string) error {
	return s.await(ctx, func() error { return s.run(ctx, command) })
}

// stopServers ends the servers. With SIGINT, they shut down cleanly.
func (s *system) stopServers(signal syscall.Signal) {
	for _, process := range s.servers {
		_ = process.Signal(signal) // it fails if the process has exited
		<-process.Exited()
	}
	s.servers = nil
}
