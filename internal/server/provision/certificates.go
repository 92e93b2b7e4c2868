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

	"github.com/viewline/viewline/internal/certs"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server/config"
)

// The directories for certificates in that of a cluster.
const (
	caDirectory    = "authority"
	usersDirectory = "users"
)

// Identities are the directories of a cluster's certificates.
type Identities struct {
	// Authority has the key that signs them all. It belongs on no machine of the cluster.
	Authority string `json:"authority"`
	User      string `json:"user"`  // that of FirstUser
	Nodes     string `json:"nodes"` // has one for each address
	// Changed: some of them are new.
	Changed bool `json:"changed"`
}

// issueIdentities makes the certificates that are missing. The authority is only needed if there are some, so that it may have been moved away.
func issueIdentities(layout *config.Layout, cluster string) (*Identities, error) {
	made := &Identities{
		Authority: filepath.Join(layout.Directory, caDirectory), User: filepath.Join(layout.Directory, usersDirectory, config.FirstUser),
		Nodes: filepath.Join(layout.Directory, config.NodesDirectory),
	}
	wanted := map[string]certs.Names{made.User: {Cluster: cluster, User: config.FirstUser}}
	for _, group := range layout.Groups() {
		for _, member := range group.Members {
			wanted[filepath.Join(made.Nodes, config.CertificateDirectory(member.Address))] = certs.Names{Cluster: cluster, Addresses: []string{member.Address}}
		}
	}
	var missing []string
	for directory := range wanted {
		if _, err := os.Stat(filepath.Join(directory, certs.CertificateFile)); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, directory)
		}
	}
	if len(missing) == 0 {
		return made, nil
	}
	authority, err := loadOrCreateCA(made.Authority, cluster, len(missing) == len(wanted))
	if err != nil {
		return nil, fmt.Errorf("cluster: init: %w", err)
	}
	slices.Sort(missing)
	for _, directory := range missing {
		if err := authority.Issue(directory, wanted[directory], false); err != nil {
			return nil, fmt.Errorf("cluster: init: %w", err)
		}
	}
	made.Changed = true
	return made, nil
}

// loadOrCreateCA returns the authority in a directory, or a new one if there is none and it has not signed anything yet.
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

// tlsConfig returns what the file of a new replica says about its certificate. Its administrators are replaced by those that the
// members report.
func (j *joiner) tlsConfig() *config.TLS {
	o := &j.options
	switch {
	case o.Authority != "": // where init puts those of the first nodes, so that replicas with one address share it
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

// checkCA returns an error unless the group's primary and a node with a certificate of the given authority trust each
// other. It tries a temporary certificate, so that a CA which the cluster has replaced leaves nothing behind.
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
		// The cause is only text: it is not about the caller's identity.
		return fmt.Errorf("%w: the cluster rejects certificates from the CA in %s; give its current CA: %s",
			ErrJoin, j.options.Authority, err.Error())
	}
	return nil
}

// issueCertificate makes the certificate of a new node, unless its directory has one.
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

// DialWith returns the options for connections to the nodes of a cluster with the certificate in an identity directory.
func DialWith(identity string) ([]grpc.DialOption, error) {
	source, err := certs.Open(identity, nil)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	return []grpc.DialOption{grpc.WithTransportCredentials(source.Client(certs.ClientOptions{}))}, nil
}
