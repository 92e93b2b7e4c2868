package supervise

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// start starts a command in the caller's process group, which the caller then leaves. The streams must be files.
func start(command *exec.Cmd) (*family, error) {
	if err := adoptOrphans(); err != nil {
		return nil, err
	}
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := command.Start(); err != nil {
		return nil, err
	}
	pid, group := command.Process.Pid, syscall.Getpgrp()
	_, _ = syscall.Setsid() // it fails only for the leader of a group
	f := &family{exited: make(chan struct{}), empty: make(chan struct{})}
	f.signal = func(interrupt Interrupt) (reachedDescendant bool) {
		for _, p := range descendants(nil) {
			hasSignal := interrupt.ToGroup && p.group == group
			if !hasSignal && p.signal(interrupt.Signal) && p.pid != pid {
				reachedDescendant = true
			}
		}
		return reachedDescendant
	}
	go f.reap(pid)
	return f, nil
}

// adoptOrphans makes this process the parent of each descendant that loses its own. So it has a child as long as it has
// a descendant, and /proc shows the way from each of them to it.
func adoptOrphans() error {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return errors.New("the command's processes could not be found: mount /proc for this PID namespace")
	}
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)) // rule: AdoptOrphans
}

// reap waits for all children.
func (f *family) reap(command int) {
	defer close(f.empty)
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WALL, nil)
		if errors.Is(err, syscall.ECHILD) {
			return
		}
		if pid == command {
			f.status, command = statusOf(status), 0 // another process may get the number
			close(f.exited)
		}
	}
}

// process is an entry of /proc.
type process struct {
	pid, parent, group int
	isZombie           bool
	began              string // tells it from a later process with the same number
}

func readProcess(pid int) (p process, exists bool) {
	const state, parent, group, began = 0, 1, 2, 19 // the fields after the name; see proc_pid_stat(5)
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, text, _ = bytes.CutLast(text, []byte(")"))
	fields := bytes.Fields(text)
	if len(fields) <= began {
		return p, false
	}
	p = process{pid: pid, isZombie: string(fields[state]) == "Z", began: string(fields[began])}
	p.parent, _ = strconv.Atoi(string(fields[parent]))
	p.group, _ = strconv.Atoi(string(fields[group]))
	return p, true
}

// descendants returns those of this process, parents first, without the spared ones and theirs. It can miss a process
// that begins or loses its parent meanwhile.
func descendants(spared []process) []process {
	began := map[int]string{}
	for _, p := range spared {
		began[p.pid] = p.began
	}
	children := map[int][]process{}
	entries, _ := os.ReadDir("/proc") // callers try again
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		if p, exists := readProcess(pid); exists && began[pid] != p.began {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	found := children[os.Getpid()]
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].pid]...)
	}
	return found
}

// signal reports whether it has reached a running process. A zombie gets the signal too, because it may have threads.
func (p process) signal(signal syscall.Signal) bool {
	handle, err := os.FindProcess(p.pid) // unlike the number, this cannot pass to another process
	if err != nil {
		return false
	}
	defer func() { _ = handle.Release() }()
	current, exists := readProcess(p.pid)
	return exists && current.began == p.began && handle.Signal(signal) == nil && !current.isZombie
}
