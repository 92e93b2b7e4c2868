package cli

import (
	"fmt"
	"os/exec"
)

// ExitStatus is the exit code of a child process. A command that returns it exits with that code, and prints nothing.
type ExitStatus int

// Error implements error.
func (s ExitStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// ConnectStreams gives a child the command's streams, except for input from a terminal, because reading that would stop
// a child in its own process group.
func (a *App) ConnectStreams(child *exec.Cmd) {
	if !IsTerminal(a.In) {
		child.Stdin = a.In
	}
	child.Stdout, child.Stderr = a.Out, a.Err
	if file, isFile := fileOf(a.Out); isFile {
		child.Stdout = file
	}
}
