package admincmd

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/certs"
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
	command.AddCommand(a.certAuthorityCommand(), a.certNodeCommand(), a.certUserCommand(), a.certShowCommand())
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
	flags.StringVar(&f.out, "out", "", "identity directory to write (VIEWLINE_OUT)")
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
	if err := authority.Issue(f.out, names, f.renew); err != nil {
		return err
	}
	return a.showIdentity(f.out)
}

func (a *app) certShowCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show DIRECTORY", Short: "Show a certificate's subject, expiry and validation errors",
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
	if identity.Expires.IsZero() {
		_, err = fmt.Fprintf(a.Out, "%s has CA certificates and no tls.crt, which is enough for a client with a token\n", directory)
		return err
	}
	expiry := identity.Expires.UTC().Format(time.DateOnly)
	if identity.ExpiresWithCA {
		expiry += ", when its CA expires"
	}
	_, err = fmt.Fprintf(a.Out, "%s: %v of cluster %s, valid until %s\n", directory, identity.Names, identity.Cluster, expiry)
	return err
}
