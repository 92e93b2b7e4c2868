// Package features times each feature of viewline, and the same work in a peer. It needs Linux.
//
// rows.go lists the rows. A row starts with a fixture, which is written once for each side and then copied for each
// pair. Its preparation is not timed, and returns the operation that is. The other files have the fixtures, the
// servers, and the operations of each subject.
package features

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/sys/proc"
)

// Setup is the kind of viewline's cluster.
type Setup string

// The setups. All but the first have three nodes.
const (
	Single Setup = "single"
	VR     Setup = "vr"
	Raft   Setup = "raft"
	TLS    Setup = "tls"
)

// SizeMax is the largest size of a row.
const SizeMax = 100_000_000

// stepTimeout bounds the preparation of a side, and its long operation.
const stepTimeout = 20 * time.Minute

// Setting is a row at one size.
type Setting struct {
	Row   string
	Size  int
	Setup Setup
	// OnlyLoads makes Open write the fixture, unless that exists, and start nothing.
	OnlyLoads bool
}

// operation is the work that a row times.
type operation func(ctx context.Context) error

// preparation makes a system ready for a row.
type preparation func(ctx context.Context, s *system) (operation, error)

// system is the servers and the client of one side. It is a side.Subject.
type system struct {
	Setting
	spec   side.Spec
	row    Row
	data   *data
	access access

	servers []*proc.Process
	env     []string // of commands
	options clerk.Options
	token   string // of the gateway's user, with TLS

	pool  *pgxpool.Pool // of PostgreSQL
	clerk *clerk.Clerk  // set by connect
	store store         // the clerk's cluster, or Badger; set by connect

	operation operation
	probe     alternate.Probe // set by a row that times itself
	figures   side.Figures    // of a long operation, apart from its time
}

// Open prepares a row on a copy of its fixture. It changes the working directory and the PATH of this process.
func Open(ctx context.Context, spec side.Spec, setting Setting) (side.Subject, error) {
	rows := Rows()
	i := slices.IndexFunc(rows, func(r Row) bool { return r.Name == setting.Row })
	if i < 0 {
		return nil, fmt.Errorf("unknown row %q", setting.Row)
	}
	s := &system{Setting: setting, spec: spec, row: rows[i], data: newData(spec.Seed, spec.Round), figures: side.Figures{}}
	if err := s.enterDirectory(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	prepare := s.prepare
	if setting.OnlyLoads {
		prepare = s.loadFixture
	}
	if err := prepare(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// enterDirectory changes to the directory of the row's fixture, and lets commands find the side's programs.
func (s *system) enterDirectory() error {
	directory := filepath.Join(s.spec.Directory, fmt.Sprintf("%s-%s-%d", s.Setup, s.row.fixture, s.Size))
	if err := os.MkdirAll(directory, 0o711); err != nil { // PostgreSQL may run as another user
		return err
	}
	path := os.Getenv("PATH")
	if s.spec.Postgres != "" {
		path = s.spec.Postgres + ":" + path
	}
	return errors.Join(os.Chdir(directory), os.Setenv("PATH", s.spec.Build+":"+path))
}

func (s *system) prepare(ctx context.Context) (err error) {
	if s.access, err = readAccess(); err != nil {
		return err
	}
	if err := s.run(ctx, "cp -a "+fixtureDirectory+" "+dataDirectory); err != nil {
		return err
	}
	if err := s.start(ctx); err != nil {
		return err
	}
	if s.operation, err = s.row.preparationOf(s.spec.Name)(ctx, s); err != nil {
		return err
	}
	syscall.Sync() // so that the copy is not written during the measurement
	return nil
}

// Turn implements side.Subject.
func (s *system) Turn(ctx context.Context, request alternate.Request) (alternate.Response, error) {
	if s.probe != nil {
		return alternate.RunProbes(ctx, s.probe, request)
	}
	return runTurn(ctx, s.operation, s.row.Callers, request)
}

func runTurn(ctx context.Context, do operation, callers int, request alternate.Request) (alternate.Response, error) {
	call := func(ctx context.Context, _ bool) error { return do(ctx) }
	return alternate.RunTurn(ctx, slices.Repeat([]alternate.Caller{call}, callers), request)
}

// Run implements side.Subject. It times the operation once.
func (s *system) Run(ctx context.Context) (side.Figures, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	clear(s.figures) // the commands of the preparation have noted their memory
	began := time.Now()
	if err := s.operation(ctx); err != nil {
		return nil, err
	}
	s.figures.SetTime(time.Since(began))
	if s.row.IsEmbedded() {
		s.notePeak(os.Getpid())
	}
	return s.figures, nil
}

// Counters implements side.Subject. Features report no costs of their servers.
func (*system) Counters(context.Context) (side.Counters, error) { return side.Counters{}, nil }

// Audit implements side.Subject. The operations check their own results.
func (*system) Audit(context.Context) (warning string, err error) { return "", nil }

// Close implements side.Subject. It leaves an embedded store open, since its data are discarded.
func (s *system) Close() error {
	s.stopServers(syscall.SIGQUIT) // unlike SIGKILL, it lets PostgreSQL free its shared memory
	outputs, err := filepath.Glob("out*")
	for _, path := range append(outputs, dataDirectory) {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}
