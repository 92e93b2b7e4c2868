package loads

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/proc"
)

// postgresSettings keep the data in memory, and checkpoints, planning and logged conflicts out of a run. Index scans
// lock rows in key order, which avoids deadlocks.
const postgresSettings = `
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
synchronous_standby_names = 'ANY 1 (standby1, standby2)'
default_transaction_isolation = serializable
max_connections = 300
shared_buffers = 512MB
max_wal_size = 8GB
wal_keep_size = 8GB
hot_standby = off
plan_cache_mode = force_generic_plan
enable_seqscan = off
enable_bitmapscan = off
jit = off
update_process_title = off
log_min_messages = fatal
`

// poolSize returns the number of connections that the callers share. The defaults were about the fastest from 2 to 64
// on two cores: more connections share more fsyncs, but cause more conflicts on hot keys.
func poolSize(r Row) int {
	tuned := map[string]int{
		"txn1-zipf": 16, "txn2-zipf": 16, "transfer": 16, "bounded": 8, "get": 8, "metadata": 16, "metadata-tags": 16,
		"txn2-zipf-speculative": 16, "transfer-speculative": 16,
	}
	return min(r.Callers, cmp.Or(r.Connections, tuned[r.Name], 64))
}

// startPostgres starts a primary and two standbys, of which one must have synced each commit. programs is a directory.
func startPostgres(ctx context.Context, programs string, r Row) (store, error) {
	for _, variable := range os.Environ() { // pgx has no option to ignore PGOPTIONS and the like
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "PG") {
			if err := os.Unsetenv(name); err != nil {
				return nil, err
			}
		}
	}
	cluster := &postgresCluster{programs: programs, password: rand.Text()}
	if err := cluster.start(ctx); err != nil {
		return nil, errors.Join(err, cluster.close())
	}
	client, err := dialPostgres(ctx, cluster, poolSize(r))
	if err != nil {
		return nil, errors.Join(err, cluster.close())
	}
	return client, nil
}

// postgresCluster is the processes and the data of one run.
type postgresCluster struct {
	programs, directory string
	primary             string // a connection string
	password            string // keeps out other users of the machine
	user                *syscall.Credential
	servers             []*proc.Process // the primary first
}

func (c *postgresCluster) start(ctx context.Context) error {
	if err := c.createPrimary(ctx); err != nil {
		return err
	}
	urls, err := freeURLs(members)
	if err != nil {
		return err
	}
	port := func(member int) string { return urls[member][strings.LastIndexByte(urls[member], ':')+1:] }
	address := "host=127.0.0.1 user=bench dbname=postgres sslmode=disable port=" + port(0)
	c.primary = address + " password=" + c.password
	if err := c.serve("primary", port(0)); err != nil {
		return err
	}
	if err := c.awaitStandbys(ctx, 0); err != nil {
		return err
	}
	for member := 1; member < members; member++ {
		name := fmt.Sprint("standby", member)
		source := address + " application_name=" + name
		if err := c.run(ctx, "pg_basebackup", "-D", name, "-d", source, "-R", "-c", "fast", "--no-sync"); err != nil {
			return err
		}
		if err := c.serve(name, port(member)); err != nil {
			return err
		}
	}
	syscall.Sync() // so that the new files are not written during the run
	return c.awaitStandbys(ctx, members-1)
}

func (c *postgresCluster) createPrimary(ctx context.Context) (err error) {
	if c.directory, err = os.MkdirTemp("", "postgres-bench-"); err != nil {
		return err
	}
	password := filepath.Join(c.directory, "password")
	err = os.WriteFile(password, []byte(c.password), 0o600)
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		c.user = &syscall.Credential{Uid: nobody, Gid: nobody}
		err = errors.Join(err, os.Chown(password, nobody, nobody), os.Chown(c.directory, nobody, nobody))
	}
	if err == nil {
		err = c.run(ctx, "initdb", "primary", "-U", "bench", "-A", "password", "--pwfile=password", "--no-locale", "-N")
	}
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.directory, "primary", "postgresql.conf"), []byte(postgresSettings), 0o600)
}

// spawn starts one of PostgreSQL's programs in the cluster's directory.
func (c *postgresCluster) spawn(logName, program string, arguments ...string) (*proc.Process, error) {
	command := exec.Command(filepath.Join(c.programs, program), arguments...)
	command.Dir, command.Env = c.directory, append(proc.EnvironWithout("PG"), "PGPASSWORD="+c.password)
	process, err := proc.Start(command, proc.Options{
		Log: filepath.Join(c.directory, logName+".log"),
		Launch: func(command *exec.Cmd) error {
			command.SysProcAttr.Credential = c.user
			return command.Start()
		},
	})
	if errors.Is(err, os.ErrPermission) && c.user != nil {
		err = fmt.Errorf("%w; the user nobody needs access to the programs and to TMPDIR", err)
	}
	return process, err
}

func (c *postgresCluster) serve(name, port string) error {
	server, err := c.spawn(name, "postgres", "-D", name, "-p", port)
	if err == nil {
		c.servers = append(c.servers, server)
	}
	return err
}

// run runs a program to its end.
func (c *postgresCluster) run(ctx context.Context, program string, arguments ...string) error {
	process, err := c.spawn(program, program, arguments...)
	if err != nil {
		return err
	}
	select {
	case <-process.Exited():
		return firstFailure(process)
	case <-ctx.Done():
		return errors.Join(ctxerr.Cause(ctx), process.Close())
	}
}

// firstFailure returns the error of the first process that has failed.
func firstFailure(processes ...*proc.Process) error {
	for _, p := range processes {
		if !p.Running() && p.Wait() != nil {
			return fmt.Errorf("a process of PostgreSQL failed: %w; its log ends with:\n%s", p.Wait(), p.LogTail(2000))
		}
	}
	return nil
}

// awaitStandbys waits until the primary accepts connections, and has this many standbys in its quorum.
func (c *postgresCluster) awaitStandbys(ctx context.Context, want int) error {
	const query = `select count(*) from pg_stat_replication where sync_state = 'quorum' and state = 'streaming'`
	for {
		var standbys int
		conn, err := pgx.Connect(ctx, c.primary)
		if err == nil {
			err = errors.Join(conn.QueryRow(ctx, query).Scan(&standbys), conn.Close(ctx))
		}
		if err == nil && standbys == want {
			return nil
		}
		if end := cmp.Or(firstFailure(c.servers...), env.Sleep(ctx, env.Machine(), 50*time.Millisecond)); end != nil {
			return fmt.Errorf("waiting for a primary with %d standbys: %w", want, errors.Join(end, err))
		}
	}
}

func (c *postgresCluster) close() (err error) {
	for _, server := range c.servers {
		err = errors.Join(err, stopPostgres(server))
	}
	return errors.Join(err, os.RemoveAll(c.directory))
}

// stopPostgres requests an immediate shutdown. Unlike SIGKILL, that ends the server's children and frees its shared
// memory.
func stopPostgres(server *proc.Process) error {
	if server.Signal(syscall.SIGQUIT) == nil {
		select {
		case <-server.Exited():
		case <-time.After(timeout):
		}
	}
	return server.Close()
}
