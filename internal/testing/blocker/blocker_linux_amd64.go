package blocker

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// ErrUnavailable means that the child could not install its filter. Its standard error says why.
var ErrUnavailable = errors.New("blocker: this system has no seccomp notifications")

// Output is the Call.File of standard output and standard error.
const Output = "output"

const supervisorNiceness = -10

// Call is a system call on a file.
type Call struct {
	// File is Output, or a path relative to Blocker.Directory.
	File string
	// Stack has the calling functions, innermost first, without those that were inlined.
	Stack []string
}

// Blocker supervises the processes of a program. Its methods are safe for concurrent use.
type Blocker struct {
	Program *Program
	// Directory contains the files of interest. It is absolute, and has no symbolic links.
	Directory string

	supervisors sync.WaitGroup
	mu          sync.Mutex // guards the fields below
	blocks      func(Call) bool
	blocked     map[int][]uint64 // the notifications without a response, by listener
}

// Start starts a command of the program, in place of command.Start. The process is killed when
// the calling thread ends.
func (b *Blocker) Start(command *exec.Cmd) error {
	listener, err := b.Program.startFiltered(command)
	if err == nil {
		b.supervisors.Go(func() { b.supervise(listener) })
	}
	return err
}

// Wait waits until all processes have ended and have been reaped.
func (b *Blocker) Wait() { b.supervisors.Wait() }

// Block resumes all blocked calls. From then on, it passes one call at a time to blocks, and blocks the call if that
// returns true. blocks may be nil.
func (b *Blocker) Block(blocks func(Call) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for listener, ids := range b.blocked {
		for _, id := range ids {
			resume(listener, id)
		}
	}
	b.blocks, b.blocked = blocks, map[int][]uint64{}
}

func (b *Blocker) supervise(listener int) {
	// Every call waits for this thread, so on a busy machine the program would seem to have a slow disk. Both remedies
	// are optional: one needs privileges, and the other Linux 6.6. The thread ends with this goroutine.
	runtime.LockOSThread()
	_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), supervisorNiceness)
	_ = unix.IoctlSetInt(listener, unix.SECCOMP_IOCTL_NOTIF_SET_FLAGS, unix.SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP)
	for n, ok := receive(listener); ok; n, ok = receive(listener) {
		file := b.fileOf(&n)
		b.mu.Lock()
		if file != "" && b.blocks != nil && b.blocks(Call{file, b.stackOf(&n)}) {
			b.blocked[listener] = append(b.blocked[listener], n.id)
		} else {
			resume(listener, n.id)
		}
		b.mu.Unlock()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.blocked, listener)
	_ = unix.Close(listener) // it holds no data
}

// fileOf returns the Call.File of a call, or "". Go passes a descriptor first, or AT_FDCWD and a path, except for the
// calls that are named here.
func (b *Blocker) fileOf(n *notification) string {
	descriptor, path := int32(n.arguments[0]), ""
	switch {
	case slices.Contains([]int32{unix.SYS_FCNTL, unix.SYS_EPOLL_CTL, unix.SYS_PRLIMIT64, unix.SYS_PRCTL}, n.number):
		return "" // it does not reach a file system
	case n.number == unix.SYS_STATFS || n.number == unix.SYS_TRUNCATE:
		path = n.text(n.arguments[0])
	case n.number == unix.SYS_MMAP:
		path = n.link(fmt.Sprint("fd/", int32(n.arguments[4])))
	case descriptor == unix.AT_FDCWD:
		path = n.text(n.arguments[1])
	case n.number == unix.SYS_WRITE && (descriptor == 1 || descriptor == 2):
		return Output
	default:
		path = strings.TrimSuffix(n.link(fmt.Sprint("fd/", descriptor)), " (deleted)")
	}
	if pinned, found := strings.CutPrefix(path, "/proc/self/fd/"); found {
		number, rest, _ := strings.Cut(pinned, "/")
		path = filepath.Join(n.link("fd/"+number), rest)
	}
	if relative, err := filepath.Rel(b.Directory, path); err == nil && filepath.IsLocal(relative) {
		return relative
	}
	return ""
}

func (b *Blocker) stackOf(n *notification) []string {
	for {
		// The file ends with the stack pointer and the program counter, once the thread sleeps.
		state, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", n.thread))
		if err != nil {
			return nil // it has been killed
		}
		if fields := strings.Fields(string(state)); len(fields) > 2 {
			sp, _ := strconv.ParseUint(fields[len(fields)-2], 0, 64) // 0 gives an empty stack
			return b.Program.stack(sp, func(at uint64) uint64 { return binary.LittleEndian.Uint64(n.read(at, 8)) })
		}
		runtime.Gosched()
	}
}

// read returns memory of the calling process, with zeros for what it cannot read.
func (n *notification) read(address uint64, size int) []byte {
	data := make([]byte, size)
	_, _ = unix.ProcessVMReadv(int(n.thread),
		[]unix.Iovec{{Base: &data[0], Len: uint64(size)}}, []unix.RemoteIovec{{Base: uintptr(address), Len: size}}, 0)
	return data
}

func (n *notification) text(address uint64) string {
	text, _, _ := bytes.Cut(n.read(address, unix.PathMax), []byte{0})
	return string(text)
}

// link returns the target of a link in the thread's directory in /proc, or "".
func (n *notification) link(name string) string {
	target, _ := os.Readlink(fmt.Sprintf("/proc/%d/%s", n.thread, name))
	return target
}
