package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/procfs"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/base/sys/proc"
)

const (
	// The sides that are other systems.
	postgres, etcd, badgerDB = "postgres", "etcd", "Badger"
	// The setups with one node, and with TLS.
	single, secure          = "single", "tls"
	nodesMax, workerTimeout = 3, 20 * time.Minute
)

// spec is a worker's first input. Each later one is an alternate.Request.
type spec struct {
	setting
	Side, Program, Directory, Password string
	Addresses                          []string // of the nodes, and then of the gateway
	Seed                               uint64
	Round                              int // 0 only loads the data
}

type response struct {
	alternate.Response
	Figures figures
}

// worker runs the servers and the client of one side, in the side's directory.
type worker struct {
	spec
	*data
	ctx     context.Context
	row     row
	servers []*proc.Process
	env     []string // of commands
	options clerk.Options
	probe   alternate.Probe // set by a row that times itself
	figures figures
	client  io.Closer // the clerk, the embedded store or Badger
	clerk   *clerk.Clerk
	badger  *badger.DB
	pool    *pgxpool.Pool
}

// work loads the data, or prepares a row on a copy of them, responds, and serves requests until its input ends.
func work() {
	time.AfterFunc(workerTimeout, func() { log.Fatal("features: a worker has not finished in ", workerTimeout) })
	w := &worker{ctx: context.Background(), figures: figures{}}
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	check(input.Decode(&w.spec))
	w.data, w.row = newData(w.Seed, w.Round), rowNamed(w.Row)
	check(os.Setenv("PATH", filepath.Dir(w.Program)+":"+os.Getenv("PATH")))
	if w.Round == 0 {
		w.run("mkdir data")
		w.start()
		w.load()
		w.stop(syscall.SIGINT)
		check(os.Rename("data", "loaded"))
		return
	}
	w.run("cp -a loaded data")
	w.start()
	do := w.row.preparationOf(w.Side)(w)
	check(output.Encode(response{}))
	for request := (alternate.Request{}); input.Decode(&request) == nil; {
		check(output.Encode(w.measure(do, request)))
	}
	w.stop(syscall.SIGQUIT) // unlike SIGKILL, it lets PostgreSQL free its shared memory
	w.run("rm -rf out*")
}

func (w *worker) measure(do func(), request alternate.Request) response {
	if w.probe != nil {
		return response{Response: must(alternate.RunProbes(w.ctx, w.probe, request))}
	}
	if w.row.callers != once {
		return response{Response: w.turn(do, w.row.callers, request)}
	}
	clear(w.figures)
	began := time.Now()
	do()
	w.figures[timeFigure] = time.Since(began).Seconds() * 1000
	if w.row.fixture.isEmbedded() {
		w.notePeak(os.Getpid())
	}
	return response{Figures: w.figures}
}

func (w *worker) turn(do func(), callers int, r alternate.Request) alternate.Response {
	call := func(context.Context, bool) error {
		do()
		return nil
	}
	return must(alternate.RunTurn(w.ctx, slices.Repeat([]alternate.Caller{call}, callers), r))
}

func (w *worker) notePeak(pid int) {
	if process, err := procfs.NewProc(pid); err == nil { // otherwise it has exited
		status, _ := process.NewStatus()
		w.figures[peakFigure] = max(w.figures[peakFigure], float64(status.VmHWM)/(1<<20))
	}
}

// attempt runs a shell command, and discards its output. It samples the peak memory, because the kernel's figure for a
// child that has exited includes the memory of its parent.
func (w *worker) attempt(text string) error {
	command, problems := exec.Command("sh", "-c", "umask 077; exec "+text), &strings.Builder{}
	command.Env, command.Stderr = append(os.Environ(), w.env...), problems
	for process := must(proc.Start(command, proc.Options{})); ; w.notePeak(process.Pid()) {
		select {
		case <-time.After(5 * time.Millisecond):
		case <-process.Exited():
			if err := process.Wait(); err != nil {
				return fmt.Errorf("%s: %w: %s", text, err, problems)
			}
			return nil
		}
	}
}

func (w *worker) run(commands ...string) {
	for _, command := range commands {
		check(w.attempt(command))
	}
}

// start returns when the side's servers accept requests. An embedded store has none.
func (w *worker) start() {
	w.env = []string{"KEY=" + w.key(0)}
	switch {
	case w.row.fixture.isEmbedded():
	case w.Side == postgres:
		w.startPostgres()
	case w.Side == etcd:
		w.serve(nil, "exec etcd --data-dir data --listen-client-urls http://%s --advertise-client-urls http://%[1]s "+
			"--listen-peer-urls http://%s --initial-advertise-peer-urls http://%[2]s "+
			"--initial-cluster default=http://%[2]s", w.Addresses[nodesMax], w.Addresses[0])
		w.await(func() error { return errorOf(w.send("GET", "/health", nil)) })
	default:
		w.startViewline()
	}
}

func (w *worker) startViewline() {
	nodes, gateway := w.Addresses[:nodesMax], w.Addresses[nodesMax]
	if w.Setup == single {
		nodes = nodes[:1]
	}
	list, identity := strings.Join(nodes, ","), map[string]string{secure: "data/0/users/admin"}[w.Setup]
	w.options = clerk.Options{Coordinators: nodes, Identity: identity}
	join := fmt.Sprintf("--join %s --expect %d ", list, nodesMax)
	flags := map[string]string{"vr": join, "raft": join + "--backend raft", secure: join + "--token-file token"}
	if w.Setup == secure {
		w.run("viewline nodes token --new >token") // only a new cluster reads it
	}
	for i, address := range nodes {
		http := map[bool]string{true: "--http " + gateway}[i == 0 && w.Setup != secure] // TLS excludes it
		w.serve(nil, "exec viewline start --dir data/%d --listen %s %s %s", i, address, flags[w.Setup], http)
	}
	w.env = append(w.env, "VIEWLINE_COORDINATORS="+list, "VIEWLINE_IDENTITY="+identity)
	if w.Setup != single {
		w.await(func() error { return w.attempt("viewline plan --wait") })
	}
	if w.Setup == secure {
		_ = w.attempt("viewline user add bench write:") // a copy of the data already has the user
		w.run("viewline user token bench >user")
		w.Password = strings.TrimSpace(string(must(os.ReadFile("user"))))
		w.serve(nil, "exec viewline gateway --listen %s --coordinators %s --identity %s", gateway, list, identity)
	}
	w.await(func() error { return errorOf(w.send("POST", "/v1/read", []byte(`{"keys": ["a"]}`))) })
}

// startPostgres keeps the default settings, apart from JIT compilation, which slows short queries.
func (w *worker) startPostgres() {
	var user *syscall.Credential
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		user = &syscall.Credential{Uid: nobody, Gid: nobody}
		check(os.Chown("data", nobody, nobody))
	}
	host, port, _ := strings.Cut(w.Addresses[0], ":")
	url := fmt.Sprintf("postgres://bench@%s/postgres?sslmode=disable", w.Addresses[0])
	w.env = append(w.env, "URL="+url)
	check(os.Setenv("PGPASSWORD", w.Password)) // it keeps out other users of the machine
	w.serve(user, `[ -e data/base ] || echo "$PGPASSWORD" | initdb data -U bench -A password --pwfile /dev/stdin -N `+
		"--no-locale; exec postgres -D data -h %s -p %s -k '' -c jit=off", host, port)
	w.pool = must(pgxpool.New(w.ctx, fmt.Sprint(url, "&pool_max_conns=", workers)))
	w.await(func() error { return w.pool.Ping(w.ctx) })
}

// serve starts a script that runs until stop.
func (w *worker) serve(user *syscall.Credential, format string, arguments ...any) {
	command := exec.Command("sh", "-ec", fmt.Sprintf(format, arguments...))
	options := proc.Options{Log: fmt.Sprint(len(w.servers), ".log"), Launch: func(*exec.Cmd) error {
		command.SysProcAttr.Credential = user
		return command.Start()
	}}
	w.servers = append(w.servers, must(proc.Start(command, options)))
}

// await repeats a call until it succeeds.
func (w *worker) await(call func() error) {
	for began, err := time.Now(), call(); err != nil; err = call() {
		for _, server := range w.servers {
			if !server.Running() || time.Since(began) > workerTimeout/4 {
				check(fmt.Errorf("waiting for a server: %w; its log ends with:\n%s", err, server.LogTail(2000)))
			}
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// stop ends the servers. With SIGINT, it first closes the client, and they shut down cleanly.
func (w *worker) stop(signal syscall.Signal) {
	if w.client != nil && signal == syscall.SIGINT {
		check(w.client.Close())
	}
	for _, server := range w.servers {
		_ = server.Signal(signal) // it fails if the server has exited
		<-server.Exited()
	}
	w.servers = nil
}

// connect opens an embedded store, or dials viewline.
func (w *worker) connect() {
	switch f := w.row.fixture; {
	case w.Side == postgres || w.Side == etcd:
	case w.Side == badgerDB:
		w.badger = must(badger.Open(badger.DefaultOptions("data").WithSyncWrites(true).WithLogger(nil)))
		w.client = w.badger
	case f.isEmbedded():
		memory := map[fixture]cluster.Size{spilled: 32 << 20, small: 32 << 20}
		store := must(cluster.Open(w.ctx, "data", cluster.OpenOptions{Memory: memory[f]}))
		w.clerk, w.client = store.Clerk(), store
	default:
		w.clerk = must(clerk.Dial(w.ctx, w.options))
		w.client = w.clerk
	}
}
