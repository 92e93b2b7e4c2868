package certs

import (
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/access/grants"
)

const scheme = "viewline"

// ErrName means that the name of a node, a user or a cluster is invalid.
var ErrName = errors.New("certs: invalid name")

// Names identify the owner of a certificate. Exactly one of Addresses and User is set.
type Names struct {
	Cluster   string   // its id, 32 hexadecimal digits
	Addresses []string // those of a node, each HOST:PORT
	User      string
}

// CheckUser returns an ErrName if a user name is invalid.
func CheckUser(name string) error {
	if err := grants.CheckName(name); err != nil {
		return fmt.Errorf("%w: %w", ErrName, err)
	}
	return nil
}

func checkCluster(cluster string) error {
	if id, err := hex.DecodeString(cluster); err != nil || len(id) != 16 {
		return fmt.Errorf("%w: cluster %.40q is not 32 hexadecimal digits", ErrName, cluster)
	}
	return nil
}

func (n Names) validate() error {
	if err := checkCluster(n.Cluster); err != nil {
		return err
	}
	switch {
	case len(n.Addresses) == 0:
		return CheckUser(n.User)
	case n.User != "":
		return fmt.Errorf("%w: one certificate cannot be for a node and a user", ErrName)
	}
	for _, address := range n.Addresses {
		host, port, err := net.SplitHostPort(address)
		if err != nil || host == "" || port == "" || port == "0" || strings.ContainsAny(address, "/ \t\r\n") {
			return fmt.Errorf("%w: %.140q is not HOST:PORT", ErrName, address)
		}
	}
	return nil
}

// String describes the owner in messages.
func (n Names) String() string {
	if n.User != "" {
		return "user " + n.User
	}
	return "node " + strings.Join(n.Addresses, ", ")
}

// HasAddress reports whether the names belong to the node at an address.
func (n Names) HasAddress(address string) bool {
	return slices.ContainsFunc(n.Addresses, func(own string) bool { return strings.EqualFold(own, address) })
}

func (n Names) uris() []*url.URL {
	if n.User != "" {
		return []*url.URL{{Scheme: scheme, Host: n.Cluster, Path: "/user/" + n.User}}
	}
	var uris []*url.URL
	for _, address := range n.Addresses {
		uris = append(uris, &url.URL{Scheme: scheme, Host: n.Cluster, Path: "/node/" + address})
	}
	return uris
}

// namesOf returns the owner of a certificate. Every error is an ErrName.
func namesOf(certificate *x509.Certificate) (Names, error) {
	var n Names
	for _, uri := range certificate.URIs {
		if uri.Scheme != scheme {
			continue
		}
		cluster := strings.ToLower(uri.Host)
		if n.Cluster != "" && n.Cluster != cluster {
			return Names{}, fmt.Errorf("%w: the certificate is for two clusters, %s and %s", ErrName, n.Cluster, cluster)
		}
		n.Cluster = cluster
		address, isNode := strings.CutPrefix(uri.Path, "/node/")
		user, isUser := strings.CutPrefix(uri.Path, "/user/")
		switch {
		case isNode:
			n.Addresses = append(n.Addresses, address)
		case isUser && n.User == "":
			n.User = user
		case isUser:
			return Names{}, fmt.Errorf("%w: the certificate is for two users, %.140q and %.140q", ErrName, n.User, user)
		default:
			return Names{}, fmt.Errorf("%w: the certificate has the name %.200q; need viewline://CLUSTER/node/HOST:PORT or /user/NAME", ErrName, uri)
		}
	}
	if n.Cluster == "" {
		return Names{}, fmt.Errorf("%w: the certificate has no URI name such as viewline://CLUSTER/user/NAME", ErrName)
	}
	return n, n.validate()
}
