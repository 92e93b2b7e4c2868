//go:build e2e && linux

package deployment

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// The properties of the image.
const (
	entrypoint       = "/usr/bin/viewline"
	workingDirectory = "/var/lib/viewline"
	imageUser        = 65532
)

// containerVariable makes the test binary enter the container that it describes.
const containerVariable = "DEPLOYMENT_TEST_CONTAINER"

var binary = flag.String("viewline", "", "path of a static viewline binary; without it, the tests are skipped")

// container describes a process that is pid 1 in a read-only root, which has only Files, Mounts and /proc.
type container struct {
	Args, Env   []string
	User, Group int
	MemoryBytes int64
	Mounts      []mount
	Files       map[string]string
	Root        string // an empty directory to mount the root on
}

type mount struct {
	Source, Target string
	ReadOnly       bool
}

func TestMain(m *testing.M) {
	if description := os.Getenv(containerVariable); description != "" {
		fmt.Fprintln(os.Stderr, "cannot enter the container:", enter(description))
		os.Exit(125)
	}
	os.Exit(m.Run())
}

func (c container) command() *exec.Cmd {
	c.Mounts = append([]mount{{*binary, entrypoint, true}}, c.Mounts...)
	description, _ := json.Marshal(c)
	command := exec.Command("/proc/self/exe")
	command.Env = []string{containerVariable + "=" + string(description)}
	command.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID, Unshareflags: unix.CLONE_NEWNS}
	return command
}

// enter returns only if it fails.
func enter(description string) error {
	var c container
	if err := json.Unmarshal([]byte(description), &c); err != nil {
		return err
	}
	runtime.LockOSThread()
	syscall.Umask(0o022)
	if err := c.mountRoot(); err != nil {
		return err
	}
	err := errors.Join(unix.Chroot(c.Root), os.Chdir(workingDirectory),
		unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0),
		syscall.Setgroups(nil), syscall.Setgid(c.Group), syscall.Setuid(c.User))
	if err != nil {
		return err
	}
	return syscall.Exec(entrypoint, append([]string{entrypoint}, c.Args...), c.Env)
}

func (c container) mountRoot() error {
	const readOnly = unix.MS_REMOUNT | unix.MS_BIND | unix.MS_RDONLY
	err := unix.Mount("tmpfs", c.Root, "tmpfs", 0, "mode=755")
	if err != nil {
		return err
	}
	// The process sees its memory limit in both versions of cgroups, but the kernel does not enforce it.
	c.Files["/sys/fs/cgroup/memory.max"] = fmt.Sprintln(c.MemoryBytes)
	c.Files["/sys/fs/cgroup/memory/memory.limit_in_bytes"] = fmt.Sprintln(c.MemoryBytes)
	for path, content := range c.Files {
		err = errors.Join(err, writeFile(c.Root+path, content))
	}
	for _, m := range c.Mounts {
		target := c.Root + m.Target
		if info, failure := os.Stat(m.Source); failure == nil && info.IsDir() {
			err = errors.Join(err, os.MkdirAll(target, 0o755))
		} else {
			err = errors.Join(err, failure, writeFile(target, ""))
		}
		err = errors.Join(err, unix.Mount(m.Source, target, "", unix.MS_BIND, ""))
		if m.ReadOnly {
			err = errors.Join(err, unix.Mount("", target, "", readOnly, ""))
		}
	}
	return errors.Join(err, os.Mkdir(c.Root+"/proc", 0o555), unix.Mount("proc", c.Root+"/proc", "proc", 0, ""),
		unix.Mount("", c.Root, "", readOnly, ""))
}

func writeFile(path, content string) error {
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644))
}
