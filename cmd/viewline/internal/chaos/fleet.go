package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/verify/machines"
	"github.com/viewline/viewline/internal/verify/process"
)

const (
	// adminPort is the admin port of every machine that has its own namespace.
	adminPort = "7100"
	// logTailBytes is how much of a node's log an error shows.
	logTailBytes = 2 << 10
)

// machine runs one node of `viewline start`. Only the process changes after newMachine.
type machine struct {
	machines.Machine
	id          process.Node // in the network
	name, admin string
	disk        *disk // nil if the directory is an ordinary one
	log         *os.File
}

// fleet is the machines of a joined cluster.
type fleet struct {
	machines.Fleet[*machine]
	binary, directory string
	network           *network
	// flags are added to every start. withDisks gives each machine a disk that can be made full.
	flags     []string
	withDisks bool
	created   []*machine // including those that are no longer members
}

// newMachine returns an empty machine with a new address. It is not a member yet.
func (f *fleet) newMachine() (m *machine, err error) {
	number := len(f.created) + 1
	m = &machine{id: process.Node{Replica: uint32(number)}, name: "node-" + strconv.Itoa(number)}
	m.Directory = filepath.Join(f.directory, m.name)
	if m.log, err = os.Create(m.Directory + ".log"); err != nil {
		return nil, err
	}
	f.created = append(f.created, m)
	if f.withDisks {
		if m.disk, err = newDisk(); err != nil {
			return nil, err
		}
		m.Directory = filepath.Join(m.disk.path(), m.name)
	}
	if f.network.namespaces != nil {
		m.Address, err = f.network.join(m.id, "")
		m.admin = net.JoinHostPort(strings.TrimSuffix(m.Address, ":"+nodePort), adminPort)
	} else if m.Address, err = cluster.FreeAddress(); err == nil {
		m.admin, err = cluster.FreeAddress()
	}
	m.Binary, m.Flags = f.binary, append([]string{"--admin", m.admin, "--log-level", "info"}, f.flags...)
	m.Log = struct{ io.Writer }{m.log} // through a pipe, which breakWrites does not affect
	m.Options.Launch = func(command *exec.Cmd) error {
		// The Go scheduler would otherwise read its CPU quota with a system call that a sick disk blocks, and that
		// would stop the whole process.
		command.Env = append(command.Env, "GODEBUG=containermaxprocs=0,"+os.Getenv("GODEBUG"))
		return inside(f.network.host(m.id), command.Start)
	}
	return m, err
}

// discard kills a machine's node, and takes the machine out of the cluster and the network.
func (f *fleet) discard(m *machine) error {
	f.Replace(m, nil)
	return errors.Join(m.Wipe(), f.network.leave(m.id))
}

// close kills all nodes. If keep is set, it copies the data of the members from their disks to the run's directory.
func (f *fleet) close(keep bool) (err error) {
	for _, m := range f.created {
		err = errors.Join(err, m.Kill(), m.log.Close())
		if m.disk == nil {
			continue
		}
		if _, missing := os.Stat(m.Directory); keep && missing == nil {
			err = errors.Join(err, os.CopyFS(filepath.Join(f.directory, m.name), os.DirFS(m.Directory)))
		}
		err = errors.Join(err, m.disk.close())
	}
	return err
}

// terminate shuts the node down gracefully.
func (m *machine) terminate(ctx context.Context) error {
	if err := m.Process.Signal(syscall.SIGTERM); err != nil {
		return errors.Join(err, m.checkRunning())
	}
	return m.awaitExit(ctx, "after SIGTERM")
}

func (m *machine) awaitExit(ctx context.Context, when string) error {
	limited, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	select {
	case <-m.Process.Exited():
		return nil
	case <-limited.Done():
		return fmt.Errorf("%w: %s did not exit %s: %w", ErrRule, m.name, when, ctxerr.Cause(limited))
	}
}

// checkRunning returns an error with the end of the log if the node has exited.
func (m *machine) checkRunning() error {
	if m.Process.Running() {
		return nil
	}
	log, err := os.ReadFile(m.log.Name())
	return errors.Join(err, fmt.Errorf("%w: %s exited unexpectedly (%s); its log ends with:\n%s",
		ErrRule, m.name, fmt.Sprint(m.Process.Wait()), log[max(len(log)-logTailBytes, 0):]))
}

// hasReplica reports whether the machine has a directory for a replica of a group.
func (m *machine) hasReplica(group uint32) bool {
	prefix := strings.TrimSuffix(cluster.NodeName(group, 1), "1")
	entries, _ := os.ReadDir(m.Directory) // a wiped machine has none
	return slices.ContainsFunc(entries, func(entry os.DirEntry) bool { return strings.HasPrefix(entry.Name(), prefix) })
}
