package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// isPermissionDenied reports whether err is a file permission error.
func isPermissionDenied(err error) bool {
	var file *fs.PathError
	return errors.As(err, &file) && errors.Is(file, fs.ErrPermission)
}

// permissionHint names the user by id, because a container's user has no name on the host.
func permissionHint() string {
	const remedy = "run the command as the user who owns these files, or change their owner"
	if id := os.Geteuid(); id >= 0 { // Windows has none
		return fmt.Sprintf("user id %d needs to read or write there: %s", id, remedy)
	}
	return remedy
}

// mountHint returns the hint for a file that is read-only or hidden whoever owns it, and otherwise "".
func mountHint(err error) string {
	const allow = "add the directory to ReadWritePaths= with systemctl edit; see docs/operate/INSTALL.md"
	switch {
	case errors.Is(err, syscall.EROFS) && isSystemdService():
		return "the unit's sandbox may make this path read-only: " + allow
	case errors.Is(err, syscall.EROFS):
		return "use a directory on a writable file system, such as a container's volume, or mount this one read-write"
	case isDeniedInHome(err) && isSystemdService():
		return "the unit's sandbox may hide this path: set ProtectHome=read-only, and " + allow
	}
	return ""
}

// isDeniedInHome reports whether err is a permission error in a directory that systemd's ProtectHome hides.
func isDeniedInHome(err error) bool {
	var file *fs.PathError
	contains := func(home string) bool { return strings.HasPrefix(file.Path+"/", home) }
	return errors.As(err, &file) && errors.Is(file, fs.ErrPermission) &&
		slices.ContainsFunc([]string{"/home/", "/root/", "/run/user/"}, contains)
}

// isSystemdService reports whether systemd has started this process. A command in a terminal may inherit both
// variables, and old versions of systemd set only INVOCATION_ID.
func isSystemdService() bool {
	started := os.Getenv("SYSTEMD_EXEC_PID")
	return os.Getenv("INVOCATION_ID") != "" && (started == "" || started == strconv.Itoa(os.Getpid()))
}
