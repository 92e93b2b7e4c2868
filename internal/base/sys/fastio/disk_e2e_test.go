//go:build e2e && linux

package fastio

import (
	"bytes"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/viewline/viewline/internal/testing/loopdisk"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestShortWriteToAFullDisk(t *testing.T) {
	onBothPaths(t, func(t *testing.T, fast bool) {
		directory := t.TempDir()
		if err := unix.Mount("viewline", directory, "tmpfs", 0, "size=64k"); err != nil {
			t.Skipf("a small tmpfs cannot be mounted: %v; it needs root", err)
		}
		t.Cleanup(func() { require.NoError(t, unix.Unmount(directory, unix.MNT_DETACH)) })
		file := openFile(t, filepath.Join(directory, "log"), fast)
		require.ErrorIs(t, file.WriteAndSync(make([]byte, 1<<20), 0, 2), unix.ENOSPC)
		require.NoError(t, file.WriteAndSync([]byte("entry"), 0, 2))
	})
}

// A thread exits if a goroutine ends while locked to it. That cancels those of its requests that have not started.
func TestRequestsOfAnExitingThreadComplete(t *testing.T) {
	disk := loopdisk.New(t)
	file, data := openFile(t, filepath.Join(disk.Directory, "log"), true), []byte("entry")
	r := file.writer.rings.take()
	defer file.writer.rings.put(r, nil)
	var accepted uint32
	thaw := disk.Freeze()
	onExitingThread(func() { accepted, _ = r.submit(int32(file.Fd()), data, 0) })
	time.Sleep(hangTime)
	thaw()
	require.EqualValues(t, 2, accepted)
	if err := r.await(accepted).outcome(file.Name(), len(data)); err != nil {
		require.ErrorIs(t, err, errNotSynced)
	}
}

// While the device hangs, no write returns, whether it got a ring or not. The only processor stays free.
func TestHungDisk(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	onBothPaths(t, func(t *testing.T, fast bool) {
		const writers = 2 * ringsMax
		disk := loopdisk.New(t)
		file := openFile(t, filepath.Join(disk.Directory, "log"), fast)
		disk.Hang()
		defer disk.Resume()
		var all sync.WaitGroup
		for i := range writers {
			all.Go(func() {
				onStack := [1]byte{'a' + byte(i)}
				assert.NoError(t, file.WriteAndSync(onStack[:], int64(i), 2))
			})
		}
		time.Sleep(hangTime)
		runtime.GC() // waits for every thread that holds a processor, and shrinks stacks
		require.Zero(t, file.counts())
		disk.Resume()
		all.Wait()
		require.LessOrEqual(t, len(file.writer.rings.idle), ringsMax)
		disk.Hang()
		disk.LosePower(func() { require.NoError(t, file.Close()) })
		requireContent(t, file, []byte("abcdefgh"))
	})
}

// The sync starts, and its descriptor is looked up, only after the write, which here waits for a frozen file system.
func TestSyncFollowsAWriteDespiteClose(t *testing.T) {
	disk := loopdisk.New(t)
	file := openFile(t, filepath.Join(disk.Directory, "log"), true)
	r := file.writer.rings.take()
	file.writer.rings.put(r, nil)
	thaw := sync.OnceFunc(disk.Freeze())
	defer thaw()
	result := make(chan error)
	go func() { result <- file.WriteAndSync([]byte("entry"), 0, 2) }()
	testutil.Eventually(t, "the requests are submitted", func() bool { return r.word(r.submission.head).Load() == 2 })
	require.NoError(t, file.Close())
	time.Sleep(hangTime)
	require.Zero(t, r.word(r.completion.tail).Load())
	thaw()
	require.NoError(t, <-result)
	requireContent(t, file, []byte("entry"))
}

func TestSyncCoversEarlierWrites(t *testing.T) {
	onBothPaths(t, func(t *testing.T, fast bool) {
		disk := loopdisk.New(t)
		file, want := openFile(t, filepath.Join(disk.Directory, "log"), fast), bytes.Repeat([]byte("entry"), 1<<16)
		_, err := file.WriteAt(want[1:], 1)
		require.NoError(t, err)
		require.NoError(t, file.WriteAndSync(want[:1], 0, 2))
		disk.Hang()
		disk.LosePower(func() { require.NoError(t, file.Close()) })
		requireContent(t, file, want)
	})
}

func TestFailedSyncIsNotRepeated(t *testing.T) {
	onBothPaths(t, func(t *testing.T, fast bool) {
		disk := loopdisk.New(t)
		file := openFile(t, filepath.Join(disk.Directory, "log"), fast)
		require.NoError(t, file.WriteAndSync([]byte("first"), 0, 2))
		defer disk.Fail()()
		err := file.WriteAndSync([]byte("again"), 0, 2)
		require.ErrorIs(t, err, unix.EIO)
		require.ErrorContains(t, err, "fdatasync")
		require.Equal(t, map[bool][2]uint64{true: {2, 0}, false: {0, 2}}[fast], file.counts())
	})
}
