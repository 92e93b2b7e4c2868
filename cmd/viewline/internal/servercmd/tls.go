package servercmd

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/enroll"
)

// withTLS adds --token-file or --identity to the options of the node. A user's identity may be in the environment for other
// commands, so --identity counts only with --join, and only for a node without join tokens.
func (a *app) withTLS(f *startFlags, options *server.StoreOptions) error {
	enrolled := provision.HasJoinCA(f.directory)
	if enroll.LooksLikeToken(a.ClerkOptions().Token) {
		return cli.Usagef("--token is for users: put a join token in a file, and pass --token-file")
	}
	if f.join.tokenFile != "" {
		switch key, err := enroll.ReadToken(f.join.tokenFile); {
		case err == nil:
			options.Token = &key
			a.warnIfPublic(f.join.tokenFile)
		case !enrolled:
			return cli.Usagef("--token-file: %w", err)
		}
	}
	if a.Identity != "" && (options.Token != nil || enrolled) {
		if identity, err := certs.Read(a.Identity); err == nil && len(identity.Addresses) > 0 {
			return cli.Usagef("a node's --identity excludes --token-file, and the CA in %s", provision.JoinCA(f.directory))
		}
	} else if len(f.join.addresses) > 0 {
		options.Identity = a.Identity
	}
	if f.http.address != "" && options.UsesTLS() {
		return cli.Usagef("--http does not support a node with TLS: run viewline gateway next to it")
	}
	return nil
}

// warnIfPublic only warns, because the mode of a mounted secret is often not the operator's choice.
func (a *app) warnIfPublic(file string) {
	if info, err := os.Stat(file); err == nil && runtime.GOOS != "windows" && isPublic(file, info.Mode()) {
		fmt.Fprintf(a.Err, "viewline: all users can read the join token, which gives full access to the cluster; "+
			"make sure that the node's user owns it, and run: chmod o-r %s\n", keytext.ShellQuote(file))
	}
}

// isPublic reports whether a file's mode lets all users read it. Container engines mount secrets in /run/secrets, where
// the mode does not show who can read them on the host.
func isPublic(file string, mode os.FileMode) bool {
	return mode.IsRegular() && mode.Perm()&0o004 != 0 && path.Dir(file) != "/run/secrets"
}

// identityAdvice returns the line that gives other commands an administrator's identity.
func identityAdvice(store *server.Store) string {
	name := cli.EnvName("identity")
	if store.AdminIdentity == "" {
		return fmt.Sprintf("  export %s=DIRECTORY    # an administrator's identity; with join tokens, the founder has users/admin\n", name)
	}
	directory, err := filepath.Abs(store.AdminIdentity)
	if err != nil {
		directory = store.AdminIdentity
	}
	return fmt.Sprintf("  export %s=%s    # the administrator's identity; copy it to where you work\n", name, keytext.ShellQuote(directory))
}
