package proc

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// stopped reports whether every thread of a process is stopped. SIGSTOP takes effect only when a thread of the
// process is scheduled to receive it. On a busy machine that may be long after kill has returned, and a SIGCONT
// before that cancels it.
func stopped(pid int) (bool, error) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	if err != nil {
		return false, fmt.Errorf("proc: %w", err)
	}
	for _, thread := range threads {
		text, err := os.ReadFile(thread)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the thread has exited
		}
		if err != nil {
			return false, fmt.Errorf("proc: %w", err)
		}
		// The state follows the name, which is in parentheses and may contain any characters.
		_, state, found := bytes.Cut(text[bytes.LastIndexByte(text, ')'):], []byte(" "))
		if !found || !bytes.HasPrefix(state, []byte("T")) {
			return false, nil
		}
	}
	return len(threads) > 0, nil
}
