package runner

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/sys/proc"
)

// Fingerprint identifies a program by its content, because development builds share a version.
func Fingerprint(program string) (string, error) {
	content, err := os.ReadFile(program)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%.6x", sha256.Sum256(content)), nil
}

// Execute runs a benchmark program. When ctx is done, it interrupts the program and waits until that has stopped its
// cluster. On Linux the program also dies with this process.
func Execute(ctx context.Context, command *exec.Cmd) error {
	process, err := proc.Start(command, proc.Options{})
	if err != nil {
		return err
	}
	select {
	case <-process.Exited():
		return process.Wait()
	case <-ctx.Done():
	}
	if err := process.Signal(syscall.SIGINT); err != nil {
		return errors.Join(ctxerr.Cause(ctx), process.Close())
	}
	<-process.Exited()
	return ctxerr.Cause(ctx)
}
