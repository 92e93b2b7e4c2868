package cli

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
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

// ConnectionVariables returns the environment variables with which a child reaches the same cluster, as the same user
// and with the same notation of keys. Unlike a command line, they are hidden from other users.
func (a *App) ConnectionVariables(flags *pflag.FlagSet) (variables []string, err error) {
	identity := a.Identity
	if identity != "" {
		if identity, err = filepath.Abs(identity); err != nil { // the child may change its directory
			return nil, err
		}
	}
	for name, value := range map[string]string{
		"coordinators": strings.Join(a.Coordinators, ","), "identity": identity, "token": a.token,
		"insecure": strconv.FormatBool(a.Insecure),
	} {
		if flags.Changed(name) {
			variables = append(variables, EnvName(name)+"="+value)
		}
	}
	return append(variables, EnvName("key-format")+"="+a.KeyFormat.String()), nil
}
