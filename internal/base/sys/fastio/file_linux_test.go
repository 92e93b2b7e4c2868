package fastio

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// openFile returns a file with its own rings, which it uses even under the race detector.
func openFile(t *testing.T, path string, fast bool) *File {
	if fast {
		r, err := openRing()
		if err != nil {
			t.Skipf("no io_uring: %v", err)
		}
		r.close()
	}
	handle, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	require.NoError(t, err)
	file := &File{File: handle, writer: new(writer), fast: fast}
	t.Cleanup(func() {
		_ = file.Close()
		for _, r := range file.writer.rings.idle {
			r.close()
		}
	})
	return file
}

func (f *File) counts() [2]uint64 {
	return [2]uint64{f.writer.ringWrites.Load(), f.writer.ordinaryWrites.Load()}
}

func requireContent(t *testing.T, file *File, want []byte) {
	got, err := os.ReadFile(file.Name())
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, got), "the file has %d bytes: %.20q", len(got), got)
}

func TestWriteAndSync(t *testing.T) {
	onBothPaths(t, func(t *testing.T, fast bool) {
		const writes = 3 * ringEntries // both queues wrap around
		file, want := openFile(t, filepath.Join(t.TempDir(), "log"), fast), []byte(nil)
		for i := range writes {
			data := bytes.Repeat([]byte{byte(i)}, i+1)
			require.NoError(t, file.WriteAndSync(data, int64(len(want)), 2))
			want = append(want, data...)
		}
		require.Equal(t, map[bool][2]uint64{true: {writes, 0}, false: {0, writes}}[fast], file.counts())
		require.NoError(t, file.WriteAndSync(nil, 0, 2))
		require.Error(t, file.WriteAndSync(want, -1, 2), "to io_uring, this offset means the current position")
		require.NoError(t, file.Close())
		require.ErrorIs(t, file.WriteAndSync(want, 1, 2), os.ErrClosed)
		requireContent(t, file, want)
	})
}

func TestSerialWritesUseOrdinaryCalls(t *testing.T) {
	file := openFile(t, filepath.Join(t.TempDir(), "log"), true)
	other := &File{File: file.File, writer: file.writer, fast: true}
	write := func(to *File, times, entries int) {
		for range times {
			require.NoError(t, to.WriteAndSync([]byte("entry"), 0, entries))
		}
	}
	write(file, serialWrites+3, 1)
	require.Equal(t, [2]uint64{serialWrites, 3}, file.counts())

	write(other, 1, 2)
	write(file, serialWrites+1, 1)
	require.Equal(t, [2]uint64{2*serialWrites + 1, 4}, file.counts(), "a batch in any file shows concurrent load")

	other.writer.begin(1)
	write(file, 1, 1)
	require.Equal(t, [2]uint64{2*serialWrites + 2, 4}, file.counts(), "so does a write that is still in flight")
}

func TestOutcome(t *testing.T) {
	const size = 512
	failed := func(errno syscall.Errno) int32 { return -int32(errno) }
	for done, want := range map[completions]error{
		{size, 0}:                           nil,
		{size, canceled}:                    errNotSynced,
		{size, failed(unix.EINTR)}:          errNotSynced,
		{size, failed(unix.EFAULT)}:         errNotSynced,
		{failed(unix.EFAULT), canceled}:     unix.EFAULT,
		{size, failed(unix.EIO)}:            unix.EIO,
		{size, failed(unix.ENOSPC)}:         unix.ENOSPC,
		{size, failed(unix.EAGAIN)}:         unix.EAGAIN,
		{size, failed(unix.EACCES)}:         unix.EACCES,
		{size - 1, canceled}:                errNotSynced,
		{size - 1, 0}:                       errNotSynced,
		{0, 0}:                              errNotSynced,
		{size - 1, failed(unix.EIO)}:        unix.EIO,
		{canceled, canceled}:                errNotSynced,
		{canceled, 0}:                       errNotSynced,
		{canceled, failed(unix.EACCES)}:     errNotSynced,
		{canceled, failed(unix.EIO)}:        unix.EIO,
		{failed(unix.EINTR), canceled}:      errNotSynced,
		{failed(unix.EAGAIN), canceled}:     errNotSynced,
		{failed(unix.EINVAL), canceled}:     errNotSynced,
		{failed(unix.EOPNOTSUPP), canceled}: errNotSynced,
		{failed(unix.EIO), canceled}:        unix.EIO,
		{failed(unix.ENOSPC), 0}:            unix.ENOSPC,
	} {
		require.ErrorIs(t, done.outcome("log", size), want, "%+v", done)
	}
}

func TestCheckKernel(t *testing.T) {
	for release, good := range map[string]bool{
		"5.17.0": true, "6.1.0-13-arm64": true, "5.16.20": false, "4.18.0-553.el8": false, "": false,
	} {
		require.Equal(t, good, checkKernel(release) == nil, release)
	}
}

func TestErrorsOfDevices(t *testing.T) {
	onBothPaths(t, func(t *testing.T, fast bool) {
		for path, want := range map[string]error{"/dev/full": unix.ENOSPC, "/dev/null": unix.EINVAL} {
			file := openFile(t, path, fast) // the first fails the write, and the second the sync
			for range 3 {
				require.ErrorIs(t, file.WriteAndSync([]byte("entry"), 0, 2), want)
			}
		}
	})
}

func TestShortWriteAtTheSizeLimit(t *testing.T) {
	var before unix.Rlimit
	require.NoError(t, unix.Getrlimit(unix.RLIMIT_FSIZE, &before))
	limit := min(before.Cur, 1<<30)
	require.NoError(t, unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: limit, Max: before.Max}))
	defer func() { require.NoError(t, unix.Setrlimit(unix.RLIMIT_FSIZE, &before)) }()
	onBothPaths(t, func(t *testing.T, fast bool) {
		file := openFile(t, filepath.Join(t.TempDir(), "log"), fast)
		require.ErrorIs(t, file.WriteAndSync([]byte("entry"), int64(limit)-2, 2), unix.EFBIG)
		require.NoError(t, file.WriteAndSync([]byte("entry"), 0, 2))
	})
}

// onExitingThread calls a function on a thread that exits afterwards.
func onExitingThread(action func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() { // the main thread never exits
			defer runtime.UnlockOSThread()
			onExitingThread(action)
			return
		}
		action()
	}()
	<-done
}

// forbid makes a system call of this thread fail, as a container's seccomp profile does.
func forbid(call uint32, errno syscall.Errno) error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, errno = unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(program)))
	if errno != 0 {
		return errno
	}
	return nil
}

func TestOrdinaryCallsReplaceARefusedRing(t *testing.T) {
	for _, c := range []struct {
		call    uint32
		errno   syscall.Errno
		lasting bool
	}{
		{unix.SYS_IO_URING_SETUP, unix.EPERM, true}, // also the result of kernel.io_uring_disabled
		{unix.SYS_IO_URING_SETUP, unix.ENOSYS, true},
		{unix.SYS_IO_URING_SETUP, unix.ENOMEM, false}, // also the result of RLIMIT_MEMLOCK
		{unix.SYS_IO_URING_SETUP, unix.EMFILE, false},
		{unix.SYS_IO_URING_ENTER, unix.EPERM, true},
		{unix.SYS_IO_URING_ENTER, unix.ENOSYS, true},
		{unix.SYS_IO_URING_ENTER, 0, true},
		{unix.SYS_IO_URING_ENTER, unix.EAGAIN, false},
		{unix.SYS_IO_URING_ENTER, unix.EBUSY, false},
		{unix.SYS_IO_URING_ENTER, unix.EINTR, false},
	} {
		file := openFile(t, filepath.Join(t.TempDir(), "log"), true)
		onExitingThread(func() {
			assert.NoError(t, forbid(c.call, c.errno))
			assert.NoError(t, file.WriteAndSync([]byte("first"), 0, 2), "%+v", c)
		})
		require.NoError(t, file.WriteAndSync([]byte("second"), 2, 2))
		require.Equal(t, map[bool][2]uint64{true: {0, 2}, false: {1, 1}}[c.lasting], file.counts(), "%+v", c)
		requireContent(t, file, []byte("fisecond"))
	}
}

// hangTime gives a write that does not wait for the disk the time to return. A correct one passes with any value.
const hangTime = 50 * time.Millisecond
