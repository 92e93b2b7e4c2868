package admincmd

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/certs"
	"github.com/viewline/viewline/internal/cli"
)

// certFlags say where certificates come from and go to.
type certFlags struct {
	authority, out, cluster string
	renew                   bool
}

func (a *app) certCommand() *cobra.Command {
	command := &cobra.Command{
		Use: "cert", GroupID: "run", Short: "Make and show the certificates of nodes and users",
		Long: `Make and show the certificates with which nodes and users prove who they are. viewline init --tls makes those of a new cluster.
Each is in an identity directory: ca.crt, the authorities that count; tls.crt, the certificate; tls.key, its private key. Nodes
and clients read new files while they run.`,
		Args: cli.RejectUnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	command.AddCommand(a.certAuthorityCommand(), a.certNodeCommand(), a.certUserCommand(), a.certShowCommand())
	return command
}

func (a *app) certAuthorityCommand() *cobra.Command {
	var chosen certFlags
	command := &cobra.Command{
		Use: "authority --cluster ID --out DIRECTORY", Short: "Make an authority, which signs certificates",
		Long: `Make an authority for a cluster: ca.crt, which all nodes and users need, and ca.key, with which certificates are signed. Whoever
has ca.key can be anybody: keep it on no machine of the cluster. viewline status -o json shows the cluster's id.`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if chosen.cluster == "" || chosen.out == "" {
				return cli.Usagef("--cluster ID and --out DIRECTORY are needed")
			}
			authority, err := certs.NewAuthority(strings.ToLower(chosen.cluster))
			if err != nil {
				return err
			}
			if err := authority.Write(chosen.out); err != nil {
				return err
			}
			if a.Output == "json" {
				return a.WriteJSON(map[string]any{"directory": chosen.out, "cluster": authority.Cluster})
			}
			_, err = fmt.Fprintf(a.Out, "the authority of cluster %s is in %s\n", authority.Cluster, chosen.out)
			return err
		},
	}
	command.Flags().StringVar(&chosen.cluster, "cluster", "", "the cluster's id (VIEWLINE_CLUSTER)")
	command.Flags().StringVar(&chosen.out, "out", "", "the new directory (VIEWLINE_OUT)")
	return command
}

func (a *app) certNodeCommand() *cobra.Command {
	var chosen certFlags
	command := &cobra.Command{
		Use: "node HOST:PORT... --authority DIRECTORY --out DIRECTORY", Short: "Make the certificate of a node",
		Long: `Make the certificate of a node that is reached at these addresses: that of its replicas, and those of proxies or separate networks,
if others have them as [[peer]].`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, addresses []string) error {
			return a.issueCertificate(&chosen, certs.Names{Addresses: addresses})
		},
	}
	chosen.add(command)
	return command
}

func (a *app) certUserCommand() *cobra.Command {
	var chosen certFlags
	command := &cobra.Command{
		Use: "user NAME --authority DIRECTORY --out DIRECTORY", Short: "Make the certificate of a user",
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, names []string) error {
			return a.issueCertificate(&chosen, certs.Names{User: names[0]})
		},
	}
	chosen.add(command)
	return command
}

func (f *certFlags) add(command *cobra.Command) {
	flags := command.Flags()
	flags.StringVar(&f.authority, "authority", "", "the directory of the authority, with ca.crt and ca.key (VIEWLINE_AUTHORITY)")
	flags.StringVar(&f.out, "out", "", "the identity directory to write (VIEWLINE_OUT)")
	flags.StringVar(&f.cluster, "cluster", "", "the cluster's id; default: that of the authority (VIEWLINE_CLUSTER)")
	flags.BoolVar(&f.renew, "renew", false, "replace the existing certificate; a different CA also replaces its key (VIEWLINE_RENEW)")
}

func (a *app) issueCertificate(chosen *certFlags, names certs.Names) error {
	if chosen.authority == "" || chosen.out == "" {
		return cli.Usagef("--authority DIRECTORY and --out DIRECTORY are needed")
	}
	authority, err := certs.ReadAuthority(chosen.authority)
	if err != nil {
		return err
	}
	if names.Cluster = strings.ToLower(cmp.Or(chosen.cluster, authority.Cluster)); names.Cluster == "" {
		return cli.Usagef("the authority does not say for which cluster it is: give --cluster ID")
	}
	if err := authority.Issue(chosen.out, names, chosen.renew); err != nil {
		return err
	}
	return a.showIdentity(chosen.out)
}

func (a *app) certShowCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show DIRECTORY", Short: "Say whose an identity directory is, until when, and what is wrong with it",
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, directories []string) error { return a.showIdentity(directories[0]) },
	}
}

func (a *app) showIdentity(directory string) error {
	found, err := certs.Read(directory)
	if file, ok := errors.AsType[*certs.FileError](err); ok { // its usual hint is this command
		return cli.Usagef("%v", file)
	}
	if err != nil {
		return err
	}
	if found.Warning != nil {
		fmt.Fprintf(a.Err, "viewline: %v\n", found.Warning)
	}
	if a.Output == "json" {
		said := map[string]any{"directory": directory, "cluster": found.Cluster}
		if found.User != "" {
			said["user"] = found.User
		}
		if len(found.Addresses) > 0 {
			said["addresses"] = found.Addresses
		}
		if !found.Ends.IsZero() {
			said["ends"] = found.Ends.UTC().Format(time.RFC3339)
		}
		if found.EndsWithCA {
			said["ends_with_ca"] = true
		}
		return a.WriteJSON(said)
	}
	if found.Ends.IsZero() {
		_, err = fmt.Fprintf(a.Out, "%s has authorities, and no certificate: a caller with a token needs no more\n", directory)
		return err
	}
	until := found.Ends.UTC().Format(time.DateOnly)
	if found.EndsWithCA {
		until += ", when its CA expires"
	}
	_, err = fmt.Fprintf(a.Out, "%s: %v of cluster %s, until %s\n", directory, found.Names, found.Cluster, until)
	return err
}
