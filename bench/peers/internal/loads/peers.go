package loads

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
)

const howToGetEtcd = `%w
Pass the etcd binary with --etcd, or put it on the PATH. You can get it from
- its releases: https://github.com/etcd-io/etcd/releases
- Debian's package etcd-server and conda-forge's package etcd, which may be much older
- its Go module, in an empty directory:
    go mod init x && go get go.etcd.io/etcd/server/v3@v3.7.5 && go build -o etcd go.etcd.io/etcd/server/v3`

const howToGetPostgres = `%w
Install Debian's or conda-forge's package postgresql, and pass the directory of its programs with --postgres`

// FindEtcd returns the absolute path of a program, or an error that says where to get etcd.
func FindEtcd(program string) (string, error) {
	program, err := exec.LookPath(program)
	if err != nil {
		return "", fmt.Errorf(howToGetEtcd, err)
	}
	return filepath.Abs(program)
}

// FindPostgres returns the absolute directory of PostgreSQL's programs. If none is given, it tries the PATH, and then
// Debian's directory.
func FindPostgres(directory string) (string, error) {
	program, err := exec.LookPath(filepath.Join(directory, "postgres"))
	if debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres"); err != nil && directory == "" && debian != nil {
		program, err = slices.Max(debian), nil
	}
	if err == nil {
		program, err = filepath.EvalSymlinks(program) // the other programs may have no links
	}
	if err != nil {
		return "", fmt.Errorf(howToGetPostgres, err)
	}
	return filepath.Abs(filepath.Dir(program))
}
