// Package machines runs the `viewline start` processes of a cluster, for the chaos test and the end-to-end tests.
package machines

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"github.com/viewline/viewline/internal/base/sys/proc"
)

// Machine runs one node, in one process at a time.
type Machine struct {
	Binary, Address string
	Directory       string    // empty for the default of `viewline start`
	Flags           []string  // added to every start
	Log             io.Writer // gets standard error, and standard output unless Options.Pipes is set
	Options         proc.Options
	Process         *proc.Process // the latest, or nil
}

// Start starts the node, without the VIEWLINE_ variables of this process. It does not wait until the node is ready.
func (m *Machine) Start(flags ...string) (err error) {
	arguments := []string{"start", "--listen", m.Address}
	if m.Directory != "" {
		arguments = append(arguments, "--dir", m.Directory)
	}
	command := exec.Command(m.Binary, slices.Concat(arguments, m.Flags, flags)...)
	command.Env, command.Stdout, command.Stderr = proc.EnvironWithout("VIEWLINE_"), m.Log, m.Log
	m.Process, err = proc.Start(command, m.Options)
	return err
}

// Kill kills the node if it is running, and waits until it has exited.
func (m *Machine) Kill() error {
	if m.Process == nil {
		return nil
	}
	return m.Process.Close()
}

// Wipe kills the node, and deletes its directory.
func (m *Machine) Wipe() error { return errors.Join(m.Kill(), os.RemoveAll(m.Directory)) }

func (m *Machine) machine() *Machine { return m }

// Member is a pointer to a struct that embeds a Machine.
type Member interface {
	comparable
	machine() *Machine
}

// Fleet is the machines of a cluster. One goroutine changes it, and any may call List and Coordinators.
type Fleet[M Member] struct {
	mu      sync.Mutex
	members []M
}

// List returns the members, whether or not they are running.
func (f *Fleet[M]) List() []M {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.members
}

// Replace removes one member, and appends another. Either may be nil.
func (f *Fleet[M]) Replace(old, next M) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var none M
	f.members = slices.DeleteFunc(append(slices.Clone(f.members), next),
		func(m M) bool { return m == old || m == none })
}

// Coordinators returns the addresses of the members.
func (f *Fleet[M]) Coordinators() (addresses []string) {
	for _, m := range f.List() {
		addresses = append(addresses, m.machine().Address)
	}
	return addresses
}

// Start starts the node of a machine. It joins the members, unless it is the only one.
func (f *Fleet[M]) Start(m M, flags ...string) error {
	if !slices.Equal(f.List(), []M{m}) {
		flags = append(slices.Clip(flags), "--join", strings.Join(f.Coordinators(), ","))
	}
	return m.machine().Start(flags...)
}
