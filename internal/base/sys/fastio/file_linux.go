package fastio

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// syncData calls fdatasync, which unlike fsync does not write the file's times.
func syncData(file *os.File) error {
	connection, err := file.SyscallConn()
	if err != nil {
		return err
	}
	controlling := connection.Control(func(descriptor uintptr) {
		for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
			err = syscall.Fdatasync(int(descriptor))
		}
	})
	if controlling != nil {
		return controlling
	}
	return os.NewSyscallError("fdatasync", err)
}

const (
	// ringsMax bounds the open files that rings take, however many logs there are. It is also the number of requests that
	// the kernel runs at once on a machine with one core, so no write lacks a worker. It can still wait behind one to
	// another, hung disk, because the kernel serializes buffered writes by a hash of the inode, in 64 buckets.
	ringsMax = 4
	// ringWriteBytesMax is below the size at which Linux shortens every write.
	ringWriteBytesMax = 1 << 30
)

// ringPool lends a ring for one write and its sync. It opens rings on demand, and keeps them. The zero value is ready to
// use.
type ringPool struct {
	mu          sync.Mutex
	idle        []*ring
	open        int
	unavailable bool // the system lacks or forbids io_uring
}

// writeAndSync returns errNotSynced if it has no ring to lend.
func (p *ringPool) writeAndSync(file *os.File, data []byte, offset int64) error {
	connection, err := file.SyscallConn()
	if err != nil || len(data) == 0 || len(data) > ringWriteBytesMax || offset < 0 {
		return errNotSynced
	}
	r := p.take()
	if r == nil {
		return errNotSynced
	}
	// The kernel looks up the descriptor only when a request starts. Control keeps a concurrent Close from releasing it.
	var done completions
	var refusal error
	closed := connection.Control(func(fd uintptr) {
		var accepted uint32
		accepted, refusal = r.submit(int32(fd), data, offset)
		done = r.await(accepted)
	})
	p.put(r, refusal)
	if closed != nil || refusal != nil {
		return errNotSynced
	}
	return done.outcome(file.Name(), len(data))
}

// take returns nil if all rings are busy, or none can be opened.
func (p *ringPool) take() *ring {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		r := p.idle[last]
		p.idle = p.idle[:last]
		return r
	}
	if p.unavailable || p.open == ringsMax {
		return nil
	}
	r, err := openRing()
	if err != nil {
		p.unavailable = !isTemporary(err)
		return nil
	}
	p.open++
	return r
}

// put returns a ring, with the error of its submission.
func (p *ringPool) put(r *ring, refusal error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if refusal == nil || isTemporary(refusal) {
		p.idle = append(p.idle, r)
		return
	}
	r.close()
	p.open--
	p.unavailable = true
}

// isTemporary reports whether a later call of io_uring_setup or io_uring_enter may succeed. ENOMEM can also mean
// RLIMIT_MEMLOCK, which other processes of the user share.
func isTemporary(err error) bool {
	var errno syscall.Errno
	return errors.As(err, &errno) && (errno.Temporary() || errno == unix.EBUSY || errno == unix.ENOMEM)
}

// checkKernel rejects kernels that are too old to have been checked, without calling them: a seccomp filter of their
// time may kill a process that tries an unknown call.
func checkKernel(release string) error {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	if err != nil || major < 5 || major == 5 && minor < 17 {
		return errors.ErrUnsupported
	}
	return nil
}
