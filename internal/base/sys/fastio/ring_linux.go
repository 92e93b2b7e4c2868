package fastio

import (
	"errors"
	"os"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Constants of io_uring_setup(2) and io_uring_enter(2).
const (
	opFsync, opWrite = 3, 23
	fsyncDataOnly    = 1

	flagLink  = 1 << 2 // the next request starts after this one, and only if this one succeeds in full
	flagAsync = 1 << 4 // a kernel thread runs the request, so that submitting it never waits for the disk

	// features are one mapping for both queues, workers that are threads of this process, and a flag of Linux 5.17.
	features       = 1<<0 | 1<<9 | 1<<11
	requestsOffset = 0x10000000

	requestBytes, completionBytes = 64, 16

	// ringEntries also limits the kernel's workers. Each submitting thread has its own pool, which serves all rings
	// that it uses. At most two requests are in flight, so the completion queue cannot overflow.
	ringEntries = 2 * ringsMax
)

// ringParameters is struct io_uring_params. Its last fields are offsets in the mapped queues.
type ringParameters struct {
	submissions, completions, _, _, _, features uint32
	_                                           [4]uint32
	submission                                  struct{ head, tail, _, _, _, _, array, _, _, _ uint32 }
	completion                                  struct{ head, tail, _, _, _, entries, _, _, _, _ uint32 }
}

// ringRequest is struct io_uring_sqe.
type ringRequest struct {
	op, flags       uint8
	_               uint16
	fd              int32
	offset, address uint64
	length, opFlags uint32
	tag             uint64
	_               [3]uint64
}

// ringCompletion is struct io_uring_cqe.
type ringCompletion struct {
	tag    uint64
	result int32
	_      uint32
}

// ring is an io_uring that runs one write and its sync at a time. The heads and tails of its queues are accessed
// atomically, which orders the accesses to their entries also on processors that reorder them.
type ring struct {
	ringParameters
	fd               uintptr
	file             *os.File
	poller           syscall.RawConn
	queues, requests []byte // shared with the kernel
	data             []byte // keeps the data in flight alive and on the heap, where it does not move
}

func openRing() (*ring, error) {
	var system unix.Utsname
	_ = unix.Uname(&system) // checkKernel rejects an empty release
	if err := checkKernel(unix.ByteSliceToString(system.Release[:])); err != nil {
		return nil, err
	}
	r := &ring{}
	fd, _, errno := unix.Syscall(unix.SYS_IO_URING_SETUP, ringEntries, uintptr(unsafe.Pointer(&r.ringParameters)), 0)
	if errno != 0 {
		return nil, errno
	}
	const access = unix.PROT_READ | unix.PROT_WRITE
	queueBytes := max(r.submission.array+4*r.submissions, r.completion.entries+completionBytes*r.completions)
	var errs [6]error
	if r.features&features != features {
		errs[0] = errors.ErrUnsupported
	}
	errs[1] = unix.SetNonblock(int(fd), true) // makes NewFile use the poller
	r.fd, r.file = fd, os.NewFile(fd, "io_uring")
	errs[2] = r.file.SetDeadline(time.Time{}) // fails without the poller
	r.poller, errs[3] = r.file.SyscallConn()
	r.queues, errs[4] = unix.Mmap(int(fd), 0, int(queueBytes), access, unix.MAP_SHARED)
	r.requests, errs[5] = unix.Mmap(int(fd), requestsOffset, ringEntries*requestBytes, access, unix.MAP_SHARED)
	if err := errors.Join(errs[:]...); err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *ring) word(offset uint32) *atomic.Uint32 {
	return (*atomic.Uint32)(unsafe.Pointer(&r.queues[offset]))
}

// submit starts a write and its sync, and returns how many of the two the kernel has accepted. Each of those gets a
// completion, and the others are withdrawn. If it has accepted none, submit returns an error.
func (r *ring) submit(fd int32, data []byte, offset int64) (accepted uint32, err error) {
	r.data = data
	*(*[2]ringRequest)(unsafe.Pointer(&r.requests[0])) = [2]ringRequest{
		{
			op: opWrite, tag: opWrite, fd: fd, flags: flagLink | flagAsync,
			offset: uint64(offset), address: uint64(uintptr(unsafe.Pointer(&data[0]))), length: uint32(len(data)),
		},
		{op: opFsync, tag: opFsync, fd: fd, opFlags: fsyncDataOnly},
	}
	head, tail := r.word(r.submission.head), r.word(r.submission.tail)
	first := tail.Load()
	for i := range uint32(2) {
		r.word(r.submission.array + (first+i)%r.submissions*4).Store(i)
	}
	tail.Store(first + 2)
	// An ordinary call would wake the runtime's monitor, whose polling then preempts the busy threads of the machine.
	_, _, errno := unix.RawSyscall6(unix.SYS_IO_URING_ENTER, r.fd, 2, 0, 0, 0, 0)
	tail.Store(head.Load())
	if accepted = head.Load() - first; accepted == 0 { // unlike the call's result, this cannot come from seccomp
		r.data = nil
		return 0, errno
	}
	return accepted, nil
}

// await waits for the completions of the accepted requests. It cannot give up, because the kernel may still read the
// data.
func (r *ring) await(accepted uint32) completions {
	head, tail := r.word(r.completion.head), r.word(r.completion.tail)
	arrived := func(uintptr) bool { return tail.Load()-head.Load() >= accepted }
	for !arrived(0) {
		if err := r.poller.Read(arrived); err != nil { // only if epoll reports an error for the ring
			time.Sleep(time.Millisecond)
		}
	}
	done := completions{write: canceled, sync: canceled}
	for range accepted {
		position := r.completion.entries + head.Load()%r.completions*completionBytes
		if c := (*ringCompletion)(unsafe.Pointer(&r.queues[position])); c.tag == opWrite {
			done.write = c.result
		} else {
			done.sync = c.result
		}
		head.Add(1)
	}
	r.data = nil
	return done
}

// close ignores errors, because the ring holds no data.
func (r *ring) close() {
	_, _, _ = unix.Munmap(r.queues), unix.Munmap(r.requests), r.file.Close()
}
