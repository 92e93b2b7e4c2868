package cli

import (
	"fmt"
	"os/exec"
)

// ExitStatus is the exit code of a child process. A command that returns it exits with that code, and prints nothing.
type ExitStatus int

// Error implements error.
func (s ExitStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// ConnectStreams gives a child the command's streams. It passes files themselves, so that the child sees a terminal.
func (a *App) ConnectStreams(child *exec.Cmd) {
	child.Stdin, child.Stdout, child.Stderr = a.In, a.Out, a.Err
	if file, isFile := fileOf(a.Out); isFile {
		child.Stdout = file
	}
}
