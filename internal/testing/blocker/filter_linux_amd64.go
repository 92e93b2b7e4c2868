package blocker

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// gateVariable makes this process install the filter for a range of addresses, and execute its arguments.
	gateVariable = "BLOCKER_GATE"
	// parentSocket is the descriptor on which it sends the filter's listener.
	parentSocket = 3
)

// Main must be called first in TestMain. Package os/exec cannot install a filter, so a child first runs the parent's
// executable. There, Main does not return.
func Main() {
	var from, to uint32
	if _, err := fmt.Sscan(os.Getenv(gateVariable), &from, &to); err == nil {
		fmt.Fprintln(os.Stderr, "blocker:", execFiltered(from, to))
		os.Exit(1)
	}
}

func execFiltered(from, to uint32) error {
	const (
		load            = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		jump, result    = unix.BPF_JMP | unix.BPF_K, unix.BPF_RET | unix.BPF_K
		number, address = 0, 8 // offsets in struct seccomp_data
	)
	filter := []unix.SockFilter{
		{Code: load, K: address},
		{Code: jump | unix.BPF_JGE, K: from, Jf: 5},
		{Code: jump | unix.BPF_JGE, K: to, Jt: 4},
		{Code: load, K: number},
		{Code: jump | unix.BPF_JEQ, K: unix.SYS_EPOLL_PWAIT, Jt: 2}, // the scheduler's most frequent call
		{Code: jump | unix.BPF_JEQ, K: unix.SYS_SENDMSG, Jt: 1},     // the parent is not listening yet
		{Code: result, K: unix.SECCOMP_RET_USER_NOTIF},
		{Code: result, K: unix.SECCOMP_RET_ALLOW},
	}
	syscall.CloseOnExec(parentSocket)
	runtime.LockOSThread() // the program inherits the following settings from the thread that executes it
	err := errors.Join(os.Unsetenv(gateVariable), unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0),
		unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0))
	if err != nil {
		return err
	}
	// As with a hung disk, only a fatal signal ends a blocked call.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(
		unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(program)))
	if errno != 0 {
		return os.NewSyscallError("seccomp", errno)
	}
	if err := unix.Sendmsg(parentSocket, []byte{0}, unix.UnixRights(int(listener)), nil, 0); err != nil {
		return err
	}
	return syscall.Exec(os.Args[0], os.Args, os.Environ())
}

// startFiltered starts a command of the program, which must have no extra files, and returns its filter's listener.
func (p *Program) startFiltered(command *exec.Cmd) (listener int, err error) {
	sockets, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(sockets[0]) //nolint:errcheck // it was only read
	theirs := os.NewFile(uintptr(sockets[1]), "socket")
	command.Args[0], command.Path, command.ExtraFiles = command.Path, "/proc/self/exe", []*os.File{theirs}
	command.Env = append(command.Environ(), fmt.Sprintf("%s=%d %d", gateVariable, p.gate.Entry, p.gate.End))
	if err := errors.Join(command.Start(), theirs.Close()); err != nil {
		return 0, err
	}
	control := make([]byte, unix.CmsgSpace(4))
	_, size, _, _, _ := unix.Recvmsg(sockets[0], make([]byte, 1), control, unix.MSG_CMSG_CLOEXEC)
	if messages, _ := unix.ParseSocketControlMessage(control[:max(size, 0)]); len(messages) == 1 {
		if listeners, err := unix.ParseUnixRights(&messages[0]); err == nil {
			return listeners[0], nil
		}
	}
	return 0, errors.Join(ErrUnavailable, command.Process.Kill(), command.Wait())
}

// notification is struct seccomp_notif.
type notification struct {
	id        uint64
	thread, _ uint32
	number, _ int32
	_         uint64
	arguments [6]uint64
}

// receive waits for the next call. It returns false when the process has ended.
func receive(listener int) (n notification, ok bool) {
	for {
		polled := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(polled, -1); err == nil && polled[0].Revents&unix.POLLIN == 0 {
			return n, false
		} else if err == nil && ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)) {
			return n, true
		}
	}
}

// resume lets a call run. That fails only if its process has been killed.
func resume(listener int, id uint64) {
	response := struct { // struct seccomp_notif_resp
		id, _    uint64
		_, flags uint32
	}{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response))
}

func ioctl(descriptor int, request uintptr, argument unsafe.Pointer) (ok bool) {
	errno := unix.EINTR
	for errno == unix.EINTR {
		_, _, errno = unix.Syscall(unix.SYS_IOCTL, uintptr(descriptor), request, uintptr(argument))
	}
	return errno == 0
}
