package cli

import (
	"io/fs"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/parts/access/certs"
)

// RefuseOverwrite fails if an output path, which may be empty, is the same file as one of the command's inputs, also
// through a link. The input "-" is standard input. flag names the output in the error.
func (a *App) RefuseOverwrite(flag, output string, inputs ...string) error {
	target, err := os.Stat(output)
	if err != nil || !target.Mode().IsRegular() { // writing to a device or a pipe destroys nothing
		return nil //nolint:nilerr // the write reports an invalid path
	}
	for _, input := range inputs {
		name, source := a.statInput(input)
		if source != nil && os.SameFile(source, target) {
			return Usagef("%s would overwrite %s, which this command reads; choose another path", flag, name)
		}
	}
	return nil
}

// IdentityFiles returns the files of --identity, which are inputs of every command that connects.
func (a *App) IdentityFiles() (paths []string) {
	if a.Identity == "" {
		return nil
	}
	for _, name := range []string{certs.AuthoritiesFile, certs.CertificateFile, certs.KeyFile} {
		paths = append(paths, filepath.Join(a.Identity, name))
	}
	return paths
}

// statInput returns the name of an input for messages, and its file, or nil if it has none.
func (a *App) statInput(input string) (string, fs.FileInfo) {
	if file, isFile := a.In.(*os.File); isFile && input == "-" {
		info, _ := file.Stat()
		return "standard input", info
	}
	info, _ := os.Stat(input)
	return input, info
}
