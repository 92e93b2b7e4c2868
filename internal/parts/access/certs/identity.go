package certs

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"
)

// Identity is the parsed content of an identity directory. It is immutable.
type Identity struct {
	// Names identify the certificate's owner. They are empty if the directory has only ca.crt.
	Names
	Validity
	// Warning describes damage in ca.crt that leaves this identity usable, but may reject others; nil if there is none.
	Warning error

	certificate *tls.Certificate // nil if the directory has only ca.crt
	authorities []*x509.Certificate
	roots       *x509.CertPool
}

// Validity is the period in which a certificate is usable. It is zero without a certificate.
type Validity struct {
	// Expires is the earliest expiry of the certificate and the CAs above it.
	Expires time.Time
	// ExpiresWithCA is set if it is a CA that expires first, so that renewing the certificate does not help.
	ExpiresWithCA bool
	// Lifetime is the validity period of the certificate, or that of the expiring CA if it is longer.
	Lifetime time.Duration
}

// validityOf returns the validity of the chain that lasts longest. ca.crt may hold a CA both before and after its renewal.
func validityOf(chains [][]*x509.Certificate) (best Validity) {
	lifetime := func(c *x509.Certificate) time.Duration { return c.NotAfter.Sub(c.NotBefore) }
	for _, chain := range chains {
		v := Validity{Expires: chain[0].NotAfter, Lifetime: lifetime(chain[0])}
		for _, ca := range chain[1:] {
			if !ca.NotAfter.After(v.Expires) {
				v = Validity{Expires: ca.NotAfter, ExpiresWithCA: true, Lifetime: max(lifetime(chain[0]), lifetime(ca))}
			}
		}
		if v.Expires.After(best.Expires) {
			best = v
		}
	}
	return best
}

// Remedy says how to get an identity that lasts longer.
func (v Validity) Remedy() string {
	if v.ExpiresWithCA {
		return "the CA is what expires: replace it (docs/operate/SECURITY.md)"
	}
	return "renew it with: viewline cert ... --renew"
}

// Errors for a certificate, or a CA above it, outside its validity period.
var (
	ErrExpired     = errors.New("the certificate has expired")
	ErrNotYetValid = errors.New("the certificate is not valid yet")
)

// ErrUnknownCA means that no trusted CA has signed a certificate.
var ErrUnknownCA = errors.New("not signed by a CA in " + AuthoritiesFile)

func checkValidityPeriod(certificate *x509.Certificate, now time.Time) error {
	switch { // include the local time: the error may be sent to a peer, and either clock may be wrong
	case now.After(certificate.NotAfter):
		return fmt.Errorf("%w (valid until %s; the local time is %s)", ErrExpired, formatTime(certificate.NotAfter), formatTime(now))
	case now.Before(certificate.NotBefore):
		return fmt.Errorf("%w (valid from %s; the local time is %s)", ErrNotYetValid, formatTime(certificate.NotBefore), formatTime(now))
	}
	return nil
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

// Read reads an identity directory. Errors are *FileError.
func Read(directory string) (*Identity, error) {
	files, err := readFiles(directory)
	if err != nil {
		return nil, err
	}
	return parse(directory, files, time.Now())
}

// identityFiles holds the contents of ca.crt, tls.crt and tls.key; nil for a missing file.
type identityFiles [3][]byte

func readFiles(directory string) (read identityFiles, err error) {
	for i, name := range []string{AuthoritiesFile, CertificateFile, KeyFile} {
		if read[i], err = readFile(filepath.Join(directory, name)); err != nil {
			return identityFiles{}, err
		}
	}
	return read, nil
}

func parse(directory string, read identityFiles, now time.Time) (*Identity, error) {
	authoritiesPath, certificatePath, keyPath := filepath.Join(directory, AuthoritiesFile), filepath.Join(directory, CertificateFile), filepath.Join(directory, KeyFile)
	switch {
	case read[0] == nil:
		return nil, fileErrorf(authoritiesPath, "no such file; an identity directory contains ca.crt, tls.crt and tls.key")
	case read[1] == nil && read[2] != nil:
		return nil, fileErrorf(certificatePath, "no such file, although tls.key exists")
	case read[1] != nil && read[2] == nil:
		return nil, fileErrorf(keyPath, "no such file; a certificate requires its private key")
	}
	authorities, err := parseCertificates(authoritiesPath, read[0])
	if err != nil {
		return nil, err
	}
	i := &Identity{authorities: authorities, roots: x509.NewCertPool()}
	i.Warning = checkSkippedBlocks(authoritiesPath, read[0])
	for _, authority := range authorities {
		if !authority.IsCA {
			return nil, fileErrorf(authoritiesPath, "%q is not a CA", authority.Subject)
		}
		i.roots.AddCert(authority)
	}
	if read[1] == nil {
		return i, nil
	}
	chain, err := parseCertificates(certificatePath, read[1])
	if err != nil {
		return nil, err
	}
	key, err := parseKey(keyPath, read[2])
	if err != nil {
		return nil, err
	}
	own := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return keyMatches(key, c) })
	if own < 0 {
		return nil, fileErrorf(keyPath, "the key does not match the certificate in %s", CertificateFile)
	}
	chain[0], chain[own] = chain[own], chain[0] // verification ignores the order of the rest
	if err := i.verifyOwn(chain, now); err != nil {
		return nil, &FileError{File: certificatePath, Cause: err}
	}
	i.certificate = &tls.Certificate{PrivateKey: key, Leaf: chain[0]}
	for _, c := range chain {
		i.certificate.Certificate = append(i.certificate.Certificate, c.Raw)
	}
	return i, nil
}

// CheckNode returns an error unless the certificate belongs to the node at an address. On success it pins the address, so that
// a later reload rejects the certificate of another node.
func (s *Source) CheckNode(cluster [16]byte, address string) error {
	i, file := s.Identity(), filepath.Join(s.directory, CertificateFile)
	switch id := hex.EncodeToString(cluster[:]); {
	case i.certificate == nil:
		return fileErrorf(file, "no such file; a node needs a certificate")
	case i.User != "":
		return fileErrorf(file, "the certificate belongs to user %s; a node needs a node certificate", i.User)
	case i.Cluster != id:
		return fileErrorf(file, "the certificate is for cluster %s, but this node belongs to cluster %s", i.Cluster, id)
	case !i.HasAddress(address):
		return wrongNodeError(s.directory, i, address)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.address = address
	return nil
}

func wrongNodeError(directory string, found *Identity, address string) error {
	return fileErrorf(filepath.Join(directory, CertificateFile), "the certificate belongs to %v, but this node's address is %s", found.Names, address)
}

// verifyOwn verifies the identity's certificate as a peer would, and sets Names and Validity.
func (i *Identity) verifyOwn(chain []*x509.Certificate, now time.Time) (err error) {
	if i.Names, i.Validity, err = i.verify(chain, x509.ExtKeyUsageClientAuth, now); err != nil {
		return err
	}
	if i.User == "" {
		_, _, err = i.verify(chain, x509.ExtKeyUsageServerAuth, now)
	}
	return err
}

// verify verifies a chain that starts with the leaf, and returns the leaf's names. It checks for the common causes of failure
// first, to give the owner a precise error.
func (i *Identity) verify(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) (Names, Validity, error) {
	if err := checkValidityPeriod(chain[0], now); err != nil {
		return Names{}, Validity{}, err
	}
	names, err := namesOf(chain[0])
	if err != nil {
		return Names{}, Validity{}, err
	}
	options := x509.VerifyOptions{Roots: i.roots, Intermediates: x509.NewCertPool(), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage}}
	for _, between := range chain[1:] {
		options.Intermediates.AddCert(between)
	}
	chains, err := chain[0].Verify(options)
	var unknown x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	switch {
	case err == nil:
		return names, validityOf(chains), nil
	case errors.As(err, &unknown) && i.Cluster != "" && i.Cluster != names.Cluster:
		return Names{}, Validity{}, fmt.Errorf("the certificate of %v, cluster %s, was %w of cluster %s",
			names, names.Cluster, ErrUnknownCA, i.Cluster)
	case errors.As(err, &unknown):
		return Names{}, Validity{}, fmt.Errorf("the certificate of %v, cluster %s, was %w",
			names, names.Cluster, ErrUnknownCA)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return Names{}, Validity{}, fmt.Errorf("the CA %q: %w", invalid.Cert.Subject, checkValidityPeriod(invalid.Cert, now))
	case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
		return Names{}, Validity{}, fmt.Errorf("the certificate of %v has the wrong extended key usage: a user needs clientAuth, a node clientAuth and serverAuth", names)
	default:
		return Names{}, Validity{}, fmt.Errorf("the certificate of %v: %w", names, err)
	}
}
