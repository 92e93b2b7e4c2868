package loopdisk

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

// Disk is a mounted ext4 of 256 MiB.
type Disk struct {
	// Directory is its mount point.
	Directory string

	t                   testing.TB
	below, image, saved string
	hung                bool
}

// New mounts a disk until the test ends, or skips the test if it cannot.
func New(t testing.TB) *Disk {
	t.Helper()
	if _, err := exec.LookPath("mkfs.ext4"); err != nil || os.Geteuid() != 0 {
		t.Skip("a loop device needs root and mkfs.ext4")
	}
	d := &Disk{t: t, Directory: t.TempDir(), below: t.TempDir(), saved: filepath.Join(t.TempDir(), "image")}
	d.image = filepath.Join(d.below, "image")
	d.create(filepath.Join(t.TempDir(), "image"), "640M", d.below)
	d.create(d.image, "256M", d.Directory)
	t.Cleanup(d.Resume)
	return d
}

func (d *Disk) create(image, size, directory string) {
	d.run("mkfs.ext4", "-q", "-b", "4096", "-J", "size=4", image, size)
	if output, err := exec.Command("mount", "-o", "loop,noinit_itable", image, directory).CombinedOutput(); err != nil {
		d.t.Skipf("a loop device cannot be mounted: %v: %s", err, output)
	}
	d.t.Cleanup(func() { d.run("umount", "--lazy", directory) })
}

func (d *Disk) run(name string, arguments ...string) {
	output, err := exec.Command(name, arguments...).CombinedOutput()
	require.NoError(d.t, err, "%s %v: %s", name, arguments, output)
}

// Hang stops the device's writes until Resume. A process that waits for one cannot be killed, so defer Resume.
func (d *Disk) Hang() {
	d.run("fsfreeze", "--freeze", d.below)
	d.hung = true
}

// Resume ends a Hang, if there is one.
func (d *Disk) Resume() {
	if d.hung {
		d.hung = false
		d.run("fsfreeze", "--unfreeze", d.below)
	}
}

// Freeze stops even the writes to the page cache, until the returned function is called.
func (d *Disk) Freeze() (thaw func()) {
	d.run("fsfreeze", "--freeze", d.Directory)
	return func() { d.run("fsfreeze", "--unfreeze", d.Directory) }
}

// Fail makes the device's writes fail, until the returned function is called.
func (d *Disk) Fail() (heal func()) {
	d.run("chattr", "+i", d.image)
	return func() { d.run("chattr", "-i", d.image) }
}

// LosePower restores the state in which the device hangs, without the page cache. It calls closeFiles once the device
// works again, and then mounts the file system anew.
func (d *Disk) LosePower(closeFiles func()) {
	require.True(d.t, d.hung, "call Hang first")
	d.run("cp", "--sparse=always", d.image, d.saved)
	d.Resume()
	closeFiles()
	Unmount(d.t, d.Directory)
	d.run("rm", d.image) // the old loop device may still have it open
	d.run("cp", "--sparse=always", d.saved, d.image)
	d.run("mount", "-o", "loop,noinit_itable", d.image, d.Directory)
}

// Unmount unmounts any file system whose files are closed. io_uring releases a file only just after its request has
// completed, so the first attempt may fail.
func Unmount(t testing.TB, directory string) {
	testutil.Eventually(t, "no file is open in "+directory, func() bool {
		err := syscall.Unmount(directory, 0)
		if errors.Is(err, syscall.EBUSY) {
			_ = syscall.Nanosleep(&syscall.Timespec{Nsec: 1e6}, nil) // real time passes even in a synctest bubble
			return false
		}
		require.NoError(t, err)
		return true
	})
}
