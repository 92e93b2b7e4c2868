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
	"sync"
	"syscall"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/internal/proc"
)

const (
	// adminPort is the admin port of every machine that has its own namespace.
	adminPort = "7100"
	// logTailBytes is how much of a node's log an error shows.
	logTailBytes = 2 << 10
)

// machine runs one node of `viewline start`. Only the process changes after newMachine.
type machine struct {
	id             process.Node // in the network
	name           string
	address, admin string
	directory      string
	disk           *disk // nil if the directory is an ordinary one
	log            *os.File
	process        *proc.Process // the latest, or nil
}

// fleet is the machines of a joined cluster. One goroutine changes it, and any may call list and Coordinators.
type fleet struct {
	binary, directory string
	network           *network
	// flags are added to every start. withDisks gives each machine a disk that can be made full.
	flags     []string
	withDisks bool
	created   []*machine // including those that are no longer members

	mu      sync.Mutex
	members []*machine
}

// list returns the machines that belong to the cluster, whether or not they are running.
func (f *fleet) list() []*machine {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.members
}

// replace changes the members. Either machine may be nil.
func (f *fleet) replace(old, next *machine) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.members = slices.DeleteFunc(append(slices.Clone(f.members), next),
		func(m *machine) bool { return m == old || m == nil })
}

// Coordinators returns the addresses of the members.
func (f *fleet) Coordinators() (addresses []string) {
	for _, m := range f.list() {
		addresses = append(addresses, m.address)
	}
	return addresses
}

// newMachine returns an empty machine with a new address. It is not a member yet.
func (f *fleet) newMachine() (m *machine, err error) {
	number := len(f.created) + 1
	m = &machine{id: process.Node{Replica: uint32(number)}, name: "node-" + strconv.Itoa(number)}
	m.directory = filepath.Join(f.directory, m.name)
	if m.log, err = os.Create(m.directory + ".log"); err != nil {
		return nil, err
	}
	f.created = append(f.created, m)
	if f.withDisks {
		if m.disk, err = newDisk(); err != nil {
			return nil, err
		}
		m.directory = filepath.Join(m.disk.path(), m.name)
	}
	if f.network.namespaces != nil {
		m.address, err = f.network.join(m.id, "")
		m.admin = net.JoinHostPort(strings.TrimSuffix(m.address, ":"+nodePort), adminPort)
	} else if m.address, err = cluster.FreeAddress(); err == nil {
		m.admin, err = cluster.FreeAddress()
	}
	return m, err
}

// start starts the node of a machine that has no running process.
func (f *fleet) start(m *machine, flags ...string) (err error) {
	command := exec.Command(f.binary, slices.Concat([]string{
		"start", "--dir", m.directory, "--listen", m.address, "--admin", m.admin, "--log-level", "info",
		"--join", strings.Join(f.Coordinators(), ","),
	}, f.flags, flags)...)
	log := struct{ io.Writer }{m.log} // through a pipe, which breakWrites does not affect
	command.Env, command.Stdout, command.Stderr = proc.EnvironWithout("VIEWLINE_"), log, log
	m.process, err = proc.Start(command, proc.Options{
		Launch: func(command *exec.Cmd) error { return inside(f.network.host(m.id), command.Start) },
	})
	return err
}

// discard kills a machine's node, and takes the machine out of the cluster and the network.
func (f *fleet) discard(m *machine) error {
	f.replace(m, nil)
	return errors.Join(m.kill(), f.network.leave(m.id), os.RemoveAll(m.directory))
}

// close kills all nodes. If keep is set, it copies the data of the members from their disks to the run's directory.
func (f *fleet) close(keep bool) (err error) {
	for _, m := range f.created {
		err = errors.Join(err, m.kill(), m.log.Close())
		if m.disk == nil {
			continue
		}
		if _, missing := os.Stat(m.directory); keep && missing == nil {
			err = errors.Join(err, os.CopyFS(filepath.Join(f.directory, m.name), os.DirFS(m.directory)))
		}
		err = errors.Join(err, m.disk.close())
	}
	return err
}

func (m *machine) kill() error {
	if m.process == nil {
		return nil
	}
	return m.process.Close()
}

// terminate shuts the node down gracefully.
func (m *machine) terminate(ctx context.Context) error {
	if err := m.process.Signal(syscall.SIGTERM); err != nil {
		return errors.Join(err, m.checkRunning())
	}
	return m.awaitExit(ctx, "after SIGTERM")
}

func (m *machine) awaitExit(ctx context.Context, when string) error {
	limited, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	select {
	case <-m.process.Exited():
		return nil
	case <-limited.Done():
		return fmt.Errorf("%w: %s did not exit %s: %w", ErrRule, m.name, when, context.Cause(limited))
	}
}

// checkRunning returns an error with the end of the log if the node has exited.
func (m *machine) checkRunning() error {
	if m.process.Running() {
		return nil
	}
	log, err := os.ReadFile(m.log.Name())
	return errors.Join(err, fmt.Errorf("%w: %s exited unexpectedly (%s); its log ends with:\n%s",
		ErrRule, m.name, fmt.Sprint(m.process.Wait()), log[max(len(log)-logTailBytes, 0):]))
}

// hasReplica reports whether the machine has a directory for a replica of a group.
func (m *machine) hasReplica(group uint32) bool {
	prefix := strings.TrimSuffix(cluster.NodeName(group, 1), "1")
	entries, _ := os.ReadDir(m.directory) // a wiped machine has none
	return slices.ContainsFunc(entries, func(entry os.DirEntry) bool { return strings.HasPrefix(entry.Name(), prefix) })
}
