package chaos

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// diskBytes is the size of a disk that is not full. Only what is used takes memory.
const diskBytes = 8 << 30

// disk is a tmpfs that can be made full. It is not attached anywhere, so the kernel removes it when this process ends.
type disk struct{ mount int }

// newDisk needs root privileges.
func newDisk() (*disk, error) {
	configuration, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(configuration) //nolint:errcheck // it holds no data
	if err := unix.FsconfigSetString(configuration, "size", strconv.Itoa(diskBytes)); err != nil {
		return nil, err
	}
	if err := unix.FsconfigCreate(configuration); err != nil {
		return nil, err
	}
	mount, err := unix.Fsmount(configuration, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return &disk{mount}, nil
}

// path returns the disk's root directory, as other processes can reach it.
func (d *disk) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), d.mount) }

// fill shrinks the disk to its content.
func (d *disk) fill() error {
	for {
		var usage unix.Statfs_t
		if err := unix.Fstatfs(d.mount, &usage); err != nil {
			return err
		}
		used := max(usage.Blocks-usage.Bfree, 1) * uint64(usage.Bsize)
		err := d.resize(used)
		var after unix.Statfs_t
		if !errors.Is(err, unix.EINVAL) || unix.Fstatfs(d.mount, &after) != nil || after.Bfree == usage.Bfree {
			return err // otherwise the content has grown meanwhile
		}
	}
}

// free undoes fill.
func (d *disk) free() error { return d.resize(diskBytes) }

func (d *disk) resize(bytes uint64) error {
	configuration, err := unix.Fspick(d.mount, "", unix.FSPICK_EMPTY_PATH|unix.FSPICK_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(configuration) //nolint:errcheck // it holds no data
	if err := unix.FsconfigSetString(configuration, "size", strconv.FormatUint(bytes, 10)); err != nil {
		return err
	}
	return unix.FsconfigReconfigure(configuration)
}

func (d *disk) close() error { return unix.Close(d.mount) }

// breakWrites makes every further write of a process to a file fail.
func breakWrites(pid int) error { return unix.Prlimit(pid, unix.RLIMIT_FSIZE, &unix.Rlimit{}, nil) }
