package provision

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/access/certs"
)

// Subdirectories of a cluster's directory.
const (
	caDirectory    = "authority"
	usersDirectory = "users"
)

// Identities are the directories of a cluster's certificates.
type Identities struct {
	// Authority is the directory of the CA, with its private key. Keep it off the cluster's machines.
	Authority string `json:"authority"`
	User      string `json:"user"`  // the identity directory of config.FirstUser
	Nodes     string `json:"nodes"` // contains an identity directory for each address
	// Changed is set if any certificate was issued.
	Changed bool `json:"changed"`
}

// issueIdentities issues the missing certificates. It reads the CA only if one is missing, so the CA may have been moved away.
func issueIdentities(layout *config.Layout, cluster string) (*Identities, error) {
	result := &Identities{
		Authority: filepath.Join(layout.Directory, caDirectory), User: filepath.Join(layout.Directory, usersDirectory, config.FirstUser),
		Nodes: filepath.Join(layout.Directory, config.NodesDirectory),
	}
	wanted := map[string]certs.Names{result.User: {Cluster: cluster, User: config.FirstUser}}
	for _, group := range layout.Groups() {
		for _, member := range group.Members {
			wanted[filepath.Join(result.Nodes, config.CertificateDirectory(member.Address))] = certs.Names{Cluster: cluster, Addresses: []string{member.Address}}
		}
	}
	var missing []string
	for directory := range wanted {
		if _, err := os.Stat(filepath.Join(directory, certs.CertificateFile)); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, directory)
		}
	}
	if len(missing) == 0 {
		return result, nil
	}
	authority, err := loadOrCreateCA(result.Authority, cluster, len(missing) == len(wanted))
	if err != nil {
		return nil, fmt.Errorf("cluster: init: %w", err)
	}
	slices.Sort(missing)
	for _, directory := range missing {
		if err := authority.Issue(directory, wanted[directory], false); err != nil {
			return nil, fmt.Errorf("cluster: init: %w", err)
		}
	}
	result.Changed = true
	return result, nil
}

// loadOrCreateCA reads the CA in a directory. It creates one only if there is none and first is set, meaning that no
// certificate has been issued yet.
func loadOrCreateCA(directory, cluster string, first bool) (*certs.Authority, error) {
	_, err := os.Stat(filepath.Join(directory, certs.AuthoritiesFile))
	if !first || !errors.Is(err, fs.ErrNotExist) {
		return certs.ReadAuthority(directory)
	}
	authority, err := certs.NewAuthority(cluster)
	if err != nil {
		return nil, err
	}
	return authority, authority.Write(directory)
}

// tlsConfig returns the [tls] table of the new replica. applySettings replaces its administrators with those of the members.
func (j *joiner) tlsConfig() *config.TLS {
	o := &j.options
	switch {
	case o.Authority != "": // the same location as init uses, so that replicas with one address share it
		return &config.TLS{Directory: filepath.Join("..", config.NodesDirectory, config.CertificateDirectory(o.Address)), Administrators: []string{config.FirstUser}}
	case o.Identity != "":
		directory, err := filepath.Abs(o.Identity)
		if err != nil {
			directory = o.Identity
		}
		return &config.TLS{Directory: directory, Administrators: []string{config.FirstUser}}
	}
	return nil
}

// checkCA returns an error unless the group's primary and a node certified by the given CA trust each other. It tests with a
// temporary certificate, so that nothing is left behind if the cluster has replaced that CA.
func (j *joiner) checkCA(ctx context.Context) (err error) {
	at := slices.IndexFunc(j.group.Replicas, func(r operator.Replica) bool { return r.Replica == j.group.Primary && r.CertificateEnds != nil })
	if j.options.Authority == "" || at < 0 {
		return nil
	}
	authority, err := certs.ReadAuthority(j.options.Authority)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrJoin, err)
	}
	directory, err := os.MkdirTemp("", "viewline-join")
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()
	if err := authority.Issue(directory, certs.Names{Cluster: j.group.Cluster, Addresses: []string{j.options.Address}}, false); err != nil {
		return fmt.Errorf("%w: %w", ErrJoin, err)
	}
	dial, err := DialWith(directory)
	if err != nil {
		return err
	}
	if _, err := operator.FetchMembership(ctx, j.options.Group, j.group.Replicas[at].Address, slices.Concat(j.options.Dial, dial)...); err != nil {
		// Do not wrap the cause: callers would take it for a problem with their own identity.
		return fmt.Errorf("%w: the cluster rejects certificates from the CA in %s; give its current CA: %s",
			ErrJoin, j.options.Authority, err.Error())
	}
	return nil
}

// issueCertificate issues the new node's certificate, unless it exists.
func (j *joiner) issueCertificate(cfg *config.NodeConfig) error {
	if j.options.Authority == "" {
		return nil
	}
	directory := cfg.TLS.Directory
	if !filepath.IsAbs(directory) {
		directory = filepath.Join(j.directory, directory)
	}
	if _, err := os.Stat(filepath.Join(directory, certs.CertificateFile)); err == nil {
		return nil
	}
	authority, err := certs.ReadAuthority(j.options.Authority)
	if err == nil {
		err = authority.Issue(directory, certs.Names{Cluster: j.group.Cluster, Addresses: []string{j.options.Address}}, false)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrJoin, err)
	}
	return nil
}

// DialWith returns the gRPC options for connecting to a cluster with the certificate in an identity directory.
func DialWith(identity string) ([]grpc.DialOption, error) {
	source, err := certs.Open(identity, nil)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	return []grpc.DialOption{grpc.WithTransportCredentials(source.Client(certs.ClientOptions{}))}, nil
}
