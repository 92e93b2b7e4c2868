package cli

import (
	"fmt"
	"os"
)

// ProtectOutput precedes the printing of a secret. If standard output is a file that all users can read, as after a
// redirection with the usual umask, it makes that file private.
func (a *App) ProtectOutput() error {
	file, ok := fileOf(a.Out)
	if !ok {
		return nil
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o004 == 0 {
		return err
	}
	if err := file.Chmod(info.Mode().Perm() & 0o700); err != nil {
		err = fmt.Errorf("all users could read the secret in the output file: %w", err)
		return WithHint(err, "nothing was changed; run umask 077, and redirect the output to a new file")
	}
	return nil
}

// fileOf returns the file behind a stream, if it has one.
func fileOf(stream any) (*os.File, bool) {
	if wrapped, ok := stream.(*outputWriter); ok {
		stream = wrapped.Writer
	}
	file, ok := stream.(*os.File)
	return file, ok
}
