package provision

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/parts/access/certs"
)

// Subdirectories of a node whose cluster uses join tokens.
const (
	joinCADirectory       = "join-ca"
	nodeIdentityDirectory = "tls"
)

// JoinCA returns the directory of the CA that all nodes of a cluster with join tokens have. It appears atomically.
func JoinCA(directory string) string { return filepath.Join(directory, joinCADirectory) }

// HasJoinCA reports whether a node has founded or joined a cluster with a token.
func HasJoinCA(directory string) bool { return datadir.Exists(directory, joinCADirectory) }

// NodeIdentity returns the identity directory that a node issues to itself with the join CA.
func NodeIdentity(directory string) string { return filepath.Join(directory, nodeIdentityDirectory) }

// AdminIdentity returns the identity directory that the founder issues to config.FirstUser.
func AdminIdentity(directory string) string {
	return filepath.Join(directory, usersDirectory, config.FirstUser)
}

// IsFounder reports whether a cluster was created in this directory. A cluster has at most one such directory.
func IsFounder(directory string) bool { return datadir.Exists(directory, standaloneFile) }

// NewJoinCA creates a CA, and issues the first administrator's identity. The caller writes the CA.
func NewJoinCA(directory, cluster string) (*certs.Authority, error) {
	if err := RemoveIdentities(directory); err != nil {
		return nil, err
	}
	ca, err := certs.NewAuthority(cluster)
	if err != nil {
		return nil, err
	}
	return ca, ca.Issue(AdminIdentity(directory), certs.Names{Cluster: cluster, User: config.FirstUser}, false)
}

// RemoveIdentities removes the identities of a CA that was never written.
func RemoveIdentities(directory string) error {
	if err := errors.Join(os.RemoveAll(NodeIdentity(directory)), os.RemoveAll(AdminIdentity(directory))); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return nil
}
