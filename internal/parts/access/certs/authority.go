package certs

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

const (
	authorityYears = 10
	leafYears      = 1
	// backdate is subtracted from the start of a certificate's validity, for machines whose clocks differ. It covers a clock that
	// was set in the wrong time zone.
	backdate = 48 * time.Hour
	// stagingPrefix begins the name of a CA's directory while it is written.
	stagingPrefix = ".authority-"
)

// ErrExists means that a certificate already exists, and renewal was not requested.
var ErrExists = errors.New("certs: a certificate already exists")

// Authority is a CA with its private key.
type Authority struct {
	// Cluster is the id of the CA's cluster, or empty if its certificate names none.
	Cluster string

	certificate *x509.Certificate
	key         crypto.Signer
	bundle      []byte // the content of ca.crt
}

// NewAuthority creates a CA for a cluster.
func NewAuthority(cluster string) (*Authority, error) {
	if err := checkCluster(cluster); err != nil {
		return nil, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("certs: %w", err)
	}
	template, err := newTemplate("viewline cluster "+cluster[:8], authorityYears)
	if err != nil {
		return nil, err
	}
	template.IsCA, template.MaxPathLenZero = true, true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature
	template.URIs = []*url.URL{{Scheme: scheme, Host: cluster, Path: "/authority"}}
	a := &Authority{Cluster: cluster, certificate: template, key: key}
	if a.certificate, err = a.sign(template, key.Public()); err != nil {
		return nil, err
	}
	a.bundle = encode("CERTIFICATE", a.certificate.Raw)
	return a, nil
}

// ReadAuthority reads ca.crt and ca.key. If ca.crt contains several CAs, the one that matches the key signs.
func ReadAuthority(directory string) (*Authority, error) {
	certificates, key := filepath.Join(directory, AuthoritiesFile), filepath.Join(directory, AuthorityKeyFile)
	bundle, err := readFile(certificates)
	if err != nil {
		return nil, err
	}
	secret, err := readFile(key)
	switch {
	case err != nil:
		return nil, err
	case bundle == nil:
		return nil, fileErrorf(certificates, "no such file; a CA directory contains ca.crt and ca.key")
	case secret == nil:
		return nil, fileErrorf(key, "no such file; signing requires the CA's private key")
	}
	return parseAuthority(certificates, key, bundle, secret)
}

// parseAuthority parses the contents of ca.crt and ca.key, whose paths are for errors.
func parseAuthority(certificates, key string, bundle, secret []byte) (a *Authority, err error) {
	a = &Authority{bundle: bundle}
	if a.key, err = parseKey(key, secret); err != nil {
		return nil, err
	}
	found, err := parseCertificates(certificates, a.bundle)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(found, func(c *x509.Certificate) bool { return keyMatches(a.key, c) })
	if at < 0 {
		return nil, fileErrorf(key, "the key matches no certificate in %s", AuthoritiesFile)
	}
	if a.certificate = found[at]; !a.certificate.IsCA {
		return nil, fileErrorf(certificates, "the certificate that matches the key is not a CA")
	}
	if err := checkValidityPeriod(a.certificate, time.Now()); err != nil {
		return nil, &FileError{File: certificates, Cause: err}
	}
	a.Cluster = clusterOfAuthority(a.certificate)
	return a, nil
}

func clusterOfAuthority(certificate *x509.Certificate) (cluster string) {
	for _, uri := range certificate.URIs {
		if uri.Scheme == scheme && checkCluster(uri.Host) == nil {
			cluster = uri.Host
		}
	}
	return cluster
}

// Write creates a directory with ca.crt and ca.key. The directory must be missing or empty.
func (a *Authority) Write(directory string) error {
	for _, name := range []string{AuthoritiesFile, AuthorityKeyFile} {
		if existing, err := readFile(filepath.Join(directory, name)); err != nil || existing != nil {
			return errors.Join(err, fmt.Errorf("%w: %s", ErrExists, filepath.Join(directory, name)))
		}
	}
	secret, err := encodeKey(a.key)
	if err != nil {
		return err
	}
	parent := filepath.Dir(filepath.Clean(directory))
	if err := fsutil.MkdirAll(parent); err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	staging, err := os.MkdirTemp(parent, stagingPrefix) // so that both files appear atomically
	if err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	err = errors.Join(writeFile(filepath.Join(staging, AuthorityKeyFile), secret), writeFile(filepath.Join(staging, AuthoritiesFile), a.bundle))
	if err == nil {
		_ = os.Remove(directory) // if it is empty; otherwise the next step fails
		err = fsutil.Rename(staging, directory)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("certs: %w", err), os.RemoveAll(staging))
	}
	return nil
}

// RemoveStaged removes the copies of keys that interrupted calls of Write have left in a parent directory. The caller must have
// locked it.
func RemoveStaged(parent string) error {
	entries, err := os.ReadDir(parent)
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), stagingPrefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(parent, entry.Name())))
		}
	}
	if err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	return nil
}

// Issue signs a certificate and writes an identity directory. An existing certificate is replaced only with renew. It keeps its key
// only if this CA signed it: a CA is replaced to revoke leaked keys, so a new CA must not certify them. An existing ca.crt is not
// changed, and must contain this CA. The directory is usable after a crash at any step.
func (a *Authority) Issue(directory string, names Names, renew bool) error {
	if err := names.validate(); err != nil {
		return err
	}
	certificate := filepath.Join(directory, CertificateFile)
	existing, err := readFile(certificate)
	if err != nil {
		return err
	}
	if existing != nil && !renew {
		return fmt.Errorf("%w: %s", ErrExists, certificate)
	}
	if err := checkOwner(certificate, existing, names); err != nil {
		return err
	}
	if err := a.ensureTrusted(filepath.Join(directory, AuthoritiesFile)); err != nil {
		return err
	}
	old, _ := parseCertificates(certificate, existing) // a missing or damaged file has none
	key, err := existingKey(filepath.Join(directory, KeyFile))
	if err != nil {
		return err
	}
	// A first certificate may certify a key that its owner generated. A renewal keeps only a key that this CA has certified
	// before.
	if key == nil || renew && !slices.ContainsFunc(old, func(c *x509.Certificate) bool {
		return keyMatches(key, c) && c.CheckSignatureFrom(a.certificate) == nil
	}) {
		return a.issueWithNewKey(directory, names, old)
	}
	signed, err := a.signLeaf(names, key.Public())
	if err != nil {
		return err
	}
	return writeFile(certificate, signed)
}

// existingKey returns the key in a file, or nil if there is no such file.
func existingKey(path string) (crypto.Signer, error) {
	existing, err := readFile(path)
	if err != nil || existing == nil {
		return nil, err
	}
	return parseKey(path, existing)
}

// issueWithNewKey replaces both the key and the certificate. Two files cannot be replaced atomically, so tls.crt holds the old and
// the new certificate while the key changes: readers use the one that matches the key.
func (a *Authority) issueWithNewKey(directory string, names Names, old []*x509.Certificate) error {
	files, err := a.newIdentity(names)
	if err != nil {
		return err
	}
	for _, write := range keyRotationWrites(old, files[1], files[2]) {
		if err := writeFile(filepath.Join(directory, write.name), write.data); err != nil {
			return err
		}
	}
	return nil
}

// newIdentity returns the files of an identity with a new key.
func (a *Authority) newIdentity(names Names) (identityFiles, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return identityFiles{}, fmt.Errorf("certs: %w", err)
	}
	secret, err := encodeKey(key)
	if err != nil {
		return identityFiles{}, err
	}
	signed, err := a.signLeaf(names, key.Public())
	return identityFiles{a.bundle, signed, secret}, err
}

// IssueFiles is Issue without a directory. It returns the contents of the files by name.
func (a *Authority) IssueFiles(names Names) (map[string][]byte, error) {
	if err := names.validate(); err != nil {
		return nil, err
	}
	files, err := a.newIdentity(names)
	return map[string][]byte{AuthoritiesFile: files[0], CertificateFile: files[1], KeyFile: files[2]}, err
}

type fileWrite struct {
	name string
	data []byte
}

// keyRotationWrites returns the writes of issueWithNewKey, in order.
func keyRotationWrites(old []*x509.Certificate, certificate, key []byte) (writes []fileWrite) {
	if len(old) > 0 {
		writes = append(writes, fileWrite{CertificateFile, slices.Concat(certificate, encodeCertificates(old...))})
	}
	return append(writes, fileWrite{KeyFile, key}, fileWrite{CertificateFile, certificate})
}

// signLeaf returns the certificate of a node or a user, in PEM.
func (a *Authority) signLeaf(names Names, public crypto.PublicKey) ([]byte, error) {
	template, err := newTemplate(names.String(), leafYears)
	if err != nil {
		return nil, err
	}
	template.KeyUsage, template.URIs = x509.KeyUsageDigitalSignature, names.uris()
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if names.User == "" {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		addHosts(template, names.Addresses)
	}
	if template.NotAfter.After(a.certificate.NotAfter) {
		template.NotAfter = a.certificate.NotAfter
	}
	signed, err := a.sign(template, public)
	if err != nil {
		return nil, err
	}
	return encode("CERTIFICATE", signed.Raw), nil
}

// checkOwner refuses to renew a user's certificate as another user's, or as a node's, which would have full access, and the
// reverse. A missing or unreadable certificate has no owner.
func checkOwner(path string, existing []byte, names Names) error {
	found, err := parseCertificates(path, existing)
	if existing == nil || err != nil {
		return nil //nolint:nilerr // it is replaced because it is damaged
	}
	if was, err := namesOf(found[0]); err == nil && was.User != names.User {
		return fileErrorf(path, "the certificate belongs to %v: choose another directory for %v", was, names)
	}
	return nil
}

// ensureTrusted writes ca.crt if it is missing, and otherwise checks that it contains this CA.
func (a *Authority) ensureTrusted(path string) error {
	existing, err := readFile(path)
	if err != nil {
		return err
	}
	if existing == nil {
		return writeFile(path, a.bundle)
	}
	trusted, err := parseCertificates(path, existing)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(trusted, a.certificate.Equal) {
		return fileErrorf(path, "the signing CA is missing from this file: add it first, here and for all other nodes and users")
	}
	return nil
}

func (a *Authority) sign(template *x509.Certificate, public crypto.PublicKey) (*x509.Certificate, error) {
	data, err := x509.CreateCertificate(rand.Reader, template, a.certificate, public, a.key)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrName, err) // only the names come from the caller
	}
	signed, err := x509.ParseCertificate(data)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrName, err)
	}
	return signed, nil
}

func newTemplate(name string, years int) (*x509.Certificate, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 128))
	if err != nil {
		return nil, fmt.Errorf("certs: %w", err)
	}
	if len(name) > 64 { // the limit for a common name, which is only informational
		name = strings.ToValidUTF8(name[:61], "") + "..."
	}
	now := time.Now()
	return &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-backdate), NotAfter: now.AddDate(years, 0, 0),
		BasicConstraintsValid: true,
	}, nil
}

// addHosts adds the names that standard TLS clients verify: the hosts of a node's addresses, and the loopback names at which health
// checks on its machine reach the admin port.
func addHosts(template *x509.Certificate, addresses []string) {
	var hosts []string
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address) // it is valid
		hosts = append(hosts, host)
	}
	for _, host := range append(hosts, "localhost", "127.0.0.1", "::1") {
		ip := net.ParseIP(host)
		switch {
		case ip == nil && !slices.Contains(template.DNSNames, host):
			template.DNSNames = append(template.DNSNames, host)
		case ip != nil && !slices.ContainsFunc(template.IPAddresses, ip.Equal):
			template.IPAddresses = append(template.IPAddresses, ip)
		}
	}
}

func encode(kind string, data []byte) []byte {
	var text bytes.Buffer
	_ = pem.Encode(&text, &pem.Block{Type: kind, Bytes: data}) // writing to a buffer cannot fail
	return text.Bytes()
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	data, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("certs: %w", err)
	}
	return encode("PRIVATE KEY", data), nil
}
