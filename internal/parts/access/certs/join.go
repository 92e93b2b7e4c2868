package certs

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// EnrollProtocol is the ALPN name of the protocol of package enroll.
const EnrollProtocol = "viewline-enroll/1"

// formerAddressesMax limits the addresses that KeepNode carries over from one certificate to the next.
const formerAddressesMax = 16

func (s *server) protocols() []string {
	protocols := []string{protocol}
	if s.options.Enroll != nil {
		protocols = append(protocols, EnrollProtocol)
	}
	if !s.source.inMemory { // the CA of Untrusted is not the cluster's
		protocols = append(protocols, authoritiesProtocol)
	}
	return protocols
}

// PEM returns the contents of ca.crt and ca.key.
func (a *Authority) PEM() (certificate, key []byte, err error) {
	key, err = encodeKey(a.key)
	return a.bundle, key, err
}

// ParseAuthority is the inverse of PEM.
func ParseAuthority(certificate, key []byte) (*Authority, error) {
	return parseAuthority(AuthoritiesFile, AuthorityKeyFile, certificate, key)
}

// WriteTrusted creates or replaces the ca.crt of an identity directory.
func WriteTrusted(directory string, bundle []byte) error {
	return writeFile(filepath.Join(directory, AuthoritiesFile), bundle)
}

// KeepNode replaces the content of a node's identity directory, unless it has this CA's ca.crt and a valid certificate from this CA
// that covers the addresses and has more than a third of its lifetime left. The new certificate has a new key, and keeps recent
// addresses of the old one, by which the node's groups may still know it.
func (a *Authority) KeepNode(directory string, addresses []string) error {
	files, err := readFiles(directory)
	if err != nil {
		return err
	}
	if current, err := parse(directory, files, time.Now()); err == nil && bytes.Equal(files[0], a.bundle) && a.suffices(current, addresses) {
		return nil
	}
	old, err := parseCertificates(CertificateFile, files[1])
	if err == nil {
		former, _ := namesOf(old[0]) // a damaged certificate has none
		addresses = slices.Concat(addresses, former.Addresses[:min(len(former.Addresses), formerAddressesMax)])
	}
	names := Names{Cluster: a.Cluster}
	for _, address := range addresses {
		if !names.HasAddress(address) {
			names.Addresses = append(names.Addresses, address)
		}
	}
	if err := names.validate(); err != nil {
		return err
	}
	if err := WriteTrusted(directory, a.bundle); err != nil {
		return err
	}
	return a.issueWithNewKey(directory, names, old)
}

func (a *Authority) suffices(i *Identity, addresses []string) bool {
	return i.certificate != nil && i.certificate.Leaf.CheckSignatureFrom(a.certificate) == nil &&
		!slices.ContainsFunc(addresses, func(address string) bool { return !i.HasAddress(address) }) &&
		(i.ExpiresWithCA || time.Until(i.Expires) > i.Lifetime/3)
}

// Untrusted returns a new identity that nobody trusts, and that trusts nobody. It lets a node without a certificate serve EnrollProtocol.
func Untrusted() (*Source, error) {
	a, err := NewAuthority(strings.Repeat("0", 32))
	if err != nil {
		return nil, err
	}
	files, err := a.newIdentity(Names{Cluster: a.Cluster, Addresses: []string{"localhost:1"}})
	if err != nil {
		return nil, err
	}
	identity, err := parse("", files, time.Now())
	return &Source{inMemory: true, current: identity}, err
}
