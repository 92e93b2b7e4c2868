package backends

import (
	"errors"
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// notification is the kernel's struct seccomp_notif, and notificationResponse its struct seccomp_notif_resp.
type notification struct {
	id   uint64
	_, _ uint32 // the process, flags
	_, _ uint32 // number of the system call, architecture
	_    uint64 // where it was called
	_    [6]uint64
}

type notificationResponse struct {
	id    uint64
	_     int64 // what the call would return
	_     int32 // its error
	flags uint32
}

// startAudit makes the kernel notify this process before each of its fsyncs and fdatasyncs (seccomp). The time is
// recorded, and the call continues. This lasts for the rest of the process's life, and needs no privilege.
func startAudit() (*audit, error) {
	listener, err := listen()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoAudit, err)
	}
	a := &audit{}
	go a.serve(listener)
	return a, nil
}

// listen installs the filter for all threads, and returns the file descriptor for the kernel's notifications.
func listen() (uintptr, error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		// Requests in an io_uring cannot be traced. Without one, the log makes the same syncs as system calls.
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_IO_URING_SETUP, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	// The thread that installs the filter must be the one that has set no_new_privs.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, failed := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_TSYNC|unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH,
		uintptr(unsafe.Pointer(&program)))
	runtime.KeepAlive(filter)
	if failed != 0 {
		return 0, failed
	}
	return listener, nil
}

// serve answers the kernel until the process ends.
func (a *audit) serve(listener uintptr) {
	for {
		var req notification
		_, _, failed := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&req)))
		// A thread that receives a signal, as the runtime sends them, withdraws its notification and sends it again.
		if errors.Is(failed, unix.EINTR) || errors.Is(failed, unix.ENOENT) {
			continue
		}
		if failed != 0 {
			panic(fmt.Sprintf("backends: audit: %v", failed)) // no fsync would ever return
		}
		moment := monotonic()
		reply := notificationResponse{id: req.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		if _, _, failed = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&reply))); failed == 0 {
			a.add(moment)
		}
	}
}

// monotonic returns the time, in nanoseconds, on a clock that is common to all processes of a machine.
func monotonic() uint64 {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		panic(fmt.Sprintf("backends: clock: %v", err)) // every Linux has it
	}
	return uint64(now.Nano())
}
