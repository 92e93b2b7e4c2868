package admincmd

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/enroll"
)

// certFlags are the flags of the subcommands that create certificates.
type certFlags struct {
	authority, out, cluster string
	renew                   bool
}

func (a *app) certCommand() *cobra.Command {
	command := &cobra.Command{
		Use: "cert", Short: "Create and inspect the certificates of nodes and users",
		Long: `Create and inspect the certificates that authenticate nodes and users. viewline init --tls creates
those of a new cluster.

Each certificate is in an identity directory, which holds ca.crt (the trusted CAs), tls.crt (the
certificate) and tls.key (its private key). Nodes and clients reload these files without a restart.`,
		Args: cli.RejectUnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	command.AddCommand(a.certAuthorityCommand(), a.certNodeCommand(), a.certUserCommand())
	command.AddCommand(a.certFetchCommand(), a.certInstallCommand(), a.certShowCommand())
	return command
}

func (a *app) certAuthorityCommand() *cobra.Command {
	var f certFlags
	command := &cobra.Command{
		Use: "authority --cluster ID --out DIRECTORY", Short: "Create a certificate authority (CA)",
		Long: `Create a CA for a cluster: ca.crt, which all nodes and users need, and ca.key, which signs
certificates. Anyone who has ca.key can impersonate any node or user, so keep it off the cluster's
machines. viewline status -o json shows the cluster ID.`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if f.cluster == "" || f.out == "" {
				return cli.Usagef("--cluster ID and --out DIRECTORY are required")
			}
			authority, err := certs.NewAuthority(strings.ToLower(f.cluster))
			if err != nil {
				return err
			}
			if err := authority.Write(f.out); err != nil {
				return err
			}
			if a.Output == "json" {
				return a.WriteJSON(map[string]any{"directory": f.out, "cluster": authority.Cluster})
			}
			_, err = fmt.Fprintf(a.Out, "the CA of cluster %s is in %s\n", authority.Cluster, f.out)
			return err
		},
	}
	command.Flags().StringVar(&f.cluster, "cluster", "", "cluster ID (VIEWLINE_CLUSTER)")
	command.Flags().StringVar(&f.out, "out", "", "directory to create (VIEWLINE_OUT)")
	return command
}

func (a *app) certNodeCommand() *cobra.Command {
	var f certFlags
	command := &cobra.Command{
		Use: "node HOST:PORT... --authority DIRECTORY --out DIRECTORY", Short: "Create a node certificate",
		Long: `Create a certificate for a node at the given addresses. List the address of its replicas, and any
proxy or separate-network address that other nodes use for it in [[peer]].`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, addresses []string) error {
			return a.issueCertificate(&f, certs.Names{Addresses: addresses})
		},
	}
	f.add(command)
	return command
}

func (a *app) certUserCommand() *cobra.Command {
	var f certFlags
	command := &cobra.Command{
		Use: "user NAME --authority DIRECTORY --out DIRECTORY", Short: "Create a user certificate",
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, names []string) error {
			return a.issueCertificate(&f, certs.Names{User: names[0]})
		},
	}
	f.add(command)
	return command
}

func (f *certFlags) add(command *cobra.Command) {
	flags := command.Flags()
	flags.StringVar(&f.authority, "authority", "", "directory of the CA, with ca.crt and ca.key (VIEWLINE_AUTHORITY)")
	flags.StringVar(&f.out, "out", "", "identity directory to write, or - to print it as a tar archive (VIEWLINE_OUT)")
	flags.StringVar(&f.cluster, "cluster", "", "cluster ID (default: that of the CA) (VIEWLINE_CLUSTER)")
	flags.BoolVar(&f.renew, "renew", false, "replace the existing certificate; a different CA also replaces its key (VIEWLINE_RENEW)")
}

func (a *app) issueCertificate(f *certFlags, names certs.Names) error {
	if f.authority == "" || f.out == "" {
		return cli.Usagef("--authority DIRECTORY and --out DIRECTORY are required")
	}
	authority, err := certs.ReadAuthority(f.authority)
	if err != nil {
		return err
	}
	if names.Cluster = strings.ToLower(cmp.Or(f.cluster, authority.Cluster)); names.Cluster == "" {
		return cli.Usagef("the CA does not name a cluster: pass --cluster ID")
	}
	if f.out == "-" {
		return a.printIdentity(authority, names)
	}
	if err := authority.Issue(f.out, names, f.renew); err != nil {
		return err
	}
	return a.showIdentity(f.out)
}

// printIdentity prints a new identity as a tar archive, so that it can leave a container that has no other program.
func (a *app) printIdentity(authority *certs.Authority, names certs.Names) error {
	if cli.IsTerminal(a.Out) {
		return cli.Usagef("--out - prints a private key: pipe it into tar -x, and run exec without a terminal")
	}
	if err := a.ProtectOutput(); err != nil {
		return err
	}
	files, err := authority.IssueFiles(names)
	if err != nil {
		return err
	}
	archive, now := tar.NewWriter(a.Out), time.Now().Truncate(time.Second) // tar warns of a time that was rounded up
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &tar.Header{Name: name, Mode: 0o600, Size: int64(len(files[name])), ModTime: now}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(files[name]); err != nil {
			return err
		}
	}
	return archive.Close()
}

// fetchFlags are the flags of cert fetch.
type fetchFlags struct {
	fingerprints   []string
	tokenFile, out string
}

func (a *app) certFetchCommand() *cobra.Command {
	var f fetchFlags
	command := &cobra.Command{
		Use:   "fetch {--ca-fingerprint SHA256 | --token-file FILE} --out DIRECTORY",
		Short: "Get the cluster's ca.crt, given its fingerprint or a join token",
		Long: `Get ca.crt from one of --coordinators. The directory is then enough for a gateway, or for a client
with a user's token. No private key is transferred.

With --ca-fingerprint, the file gets only the CAs that have those fingerprints, and --token-file is
ignored. Run viewline cert show on a node to print them. Otherwise the node must prove that it has
the same join token.

The command waits up to --timeout for the cluster to form, and replaces an existing ca.crt.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.InterruptedRequest(cmd.Context(), a.fetchCA(cmd.Context(), &f))
		},
	}
	command.Flags().StringArrayVar(&f.fingerprints, "ca-fingerprint", nil,
		"SHA-256 fingerprint of the CA, or several with commas; repeatable (VIEWLINE_CA_FINGERPRINT)")
	command.Flags().StringVar(&f.tokenFile, "token-file", "", "file with a join token (VIEWLINE_TOKEN_FILE)")
	command.Flags().StringVar(&f.out, "out", "", "identity directory to write (VIEWLINE_OUT)")
	return command
}

func (a *app) fetchCA(ctx context.Context, f *fetchFlags) (err error) {
	fetcher, hint := server.CAFetcher{Network: a.Network}, "on a node, viewline cert show tls prints the fingerprint"
	fingerprints := strings.Join(f.fingerprints, ",")
	switch {
	case fingerprints+f.tokenFile == "" || f.out == "" || f.out == "-":
		return cli.Usagef("--out DIRECTORY and either --ca-fingerprint SHA256 or --token-file FILE are required")
	case fingerprints != "":
		if fetcher.Fingerprints, err = certs.ParseFingerprints(fingerprints); err != nil {
			return cli.Usagef("--ca-fingerprint: %w", err)
		}
	default:
		if err := a.RefuseOverwrite("--out", filepath.Join(f.out, certs.AuthoritiesFile), f.tokenFile); err != nil {
			return err
		}
		hint = "--ca-fingerprint needs no token; " + hint
		if fetcher.Token, err = enroll.ReadToken(f.tokenFile); err != nil {
			return cli.Usagef("--token-file: %w", err)
		}
	}
	addresses := clerk.Options{Coordinators: a.Coordinators, Insecure: true} // it needs no identity
	if err := addresses.Validate(); err != nil {
		return err
	}
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	connected := a.NoteConnecting()
	bundle, err := fetcher.Fetch(ctx, a.Coordinators)
	connected()
	switch {
	case errors.Is(err, server.ErrCARefused):
		return cli.NewError(cli.ExitRefused, err.Error(), hint)
	case err != nil:
		return cli.NewError(cli.ExitUnavailable, err.Error(), "check --coordinators, or raise --timeout")
	}
	if err := certs.WriteTrusted(f.out, bundle); err != nil {
		return err
	}
	return a.showIdentity(f.out)
}

func (a *app) certInstallCommand() *cobra.Command {
	return &cobra.Command{
		Use: "install DIRECTORY", Short: "Replace the files of a CA with PEM from standard input",
		Long: `Replace the files of a CA's directory, such as a node's join-ca, where there is no shell. The
certificates in the input become ca.crt, and a private key in it becomes ca.key. Nothing is changed
unless the signing key then matches a CA of the same cluster. A node reads join-ca when it starts.

  cat old/ca.crt new/ca.crt | viewline cert install join-ca`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, directories []string) error {
			err := certs.InstallAuthority(directories[0], a.In)
			if file, ok := errors.AsType[*certs.FileError](err); ok {
				return cli.Usagef("%v", file)
			}
			if err != nil {
				return err
			}
			if a.Output == "json" {
				return a.showIdentity(directories[0])
			}
			_, err = fmt.Fprintf(a.Out, "installed in %s; restart the node that uses it\n", directories[0])
			return err
		},
	}
}

func (a *app) certShowCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show DIRECTORY", Short: "Show a certificate's subject, expiry, CA fingerprint and validation errors",
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, directories []string) error { return a.showIdentity(directories[0]) },
	}
}

func (a *app) showIdentity(directory string) error {
	identity, err := certs.Read(directory)
	if file, ok := errors.AsType[*certs.FileError](err); ok { // the default hint would suggest this same command
		return cli.Usagef("%v", file)
	}
	if err != nil {
		return err
	}
	if identity.Warning != nil {
		fmt.Fprintf(a.Err, "viewline: %v\n", identity.Warning)
	}
	if a.Output == "json" {
		result := map[string]any{"directory": directory, "cluster": identity.Cluster}
		result["ca_fingerprint"] = identity.Fingerprints()
		if identity.User != "" {
			result["user"] = identity.User
		}
		if len(identity.Addresses) > 0 {
			result["addresses"] = identity.Addresses
		}
		if !identity.Expires.IsZero() {
			result["ends"] = identity.Expires.UTC().Format(time.RFC3339)
		}
		if identity.ExpiresWithCA {
			result["ends_with_ca"] = true
		}
		return a.WriteJSON(result)
	}
	_, err = fmt.Fprintf(a.Out, "%s\nCA fingerprint: %s\n", describeIdentity(directory, identity),
		identity.Fingerprints())
	return err
}

func describeIdentity(directory string, identity *certs.Identity) string {
	if identity.Expires.IsZero() {
		return directory + " has CA certificates and no tls.crt, which is enough for a client with a token"
	}
	expiry := identity.Expires.UTC().Format(time.DateOnly)
	if identity.ExpiresWithCA {
		expiry += ", when its CA expires"
	}
	return fmt.Sprintf("%s: %v of cluster %s, valid until %s", directory, identity.Names, identity.Cluster, expiry)
}
