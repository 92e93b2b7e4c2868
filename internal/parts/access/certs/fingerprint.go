package certs

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"
)

// authoritiesProtocol is the ALPN name of a connection on which a node sends the certificates of its ca.crt.
const authoritiesProtocol = "viewline-ca/1"

// ErrNotServed means that a node does not send its CAs.
var ErrNotServed = errors.New("its cluster has not formed yet")

// Fingerprint is the SHA-256 of a certificate in DER, in lower-case hexadecimal.
type Fingerprint string

func fingerprintOf(certificate *x509.Certificate) Fingerprint {
	return Fingerprint(fmt.Sprintf("%x", sha256.Sum256(certificate.Raw)))
}

// ParseFingerprints parses fingerprints that are separated by commas or white space, as cert show or OpenSSL prints
// them. The error does not quote the text, which may be a secret in the wrong place.
func ParseFingerprints(text string) (fingerprints []Fingerprint, err error) {
	plain := strings.NewReplacer(
		"\ufeff", "", "ca fingerprint:", "", "sha256 fingerprint=", "", "sha256:", "", ":", "", ",", " ")
	malformed := errors.New("need a SHA-256 fingerprint of 64 hexadecimal digits, as viewline cert show prints it")
	for field := range strings.FieldsSeq(plain.Replace(strings.ToLower(text))) {
		if sum, err := hex.DecodeString(field); err != nil || len(sum) != sha256.Size {
			return nil, malformed
		}
		fingerprints = append(fingerprints, Fingerprint(field))
	}
	if len(fingerprints) == 0 {
		return nil, malformed
	}
	return fingerprints, nil
}

// Fingerprints returns those of the CAs in ca.crt, separated by commas.
func (i *Identity) Fingerprints() string {
	var all []string
	for _, authority := range i.authorities {
		all = append(all, string(fingerprintOf(authority)))
	}
	return strings.Join(all, ",")
}

// FetchTrusted returns a ca.crt with exactly the CAs that have these fingerprints, and closes the connection. The error
// is an ErrPeer if the node lacks one of them, or if none has signed its certificate.
func FetchTrusted(ctx context.Context, raw net.Conn, fingerprints []Fingerprint) ([]byte, error) {
	defer raw.Close() //nolint:errcheck // the response is complete, or there is another error
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	connection := tls.Client(raw, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{authoritiesProtocol},
		InsecureSkipVerify: true, //nolint:gosec // the fingerprints authenticate the response
	})
	switch err := connection.Handshake(); {
	case errors.As(err, new(tls.RecordHeaderError)):
		return nil, fmt.Errorf("%w: it %w", ErrPeer, ErrPeerPlaintext)
	case err != nil && strings.Contains(err.Error(), "no application protocol"): // a received alert has no type
		return nil, ErrNotServed
	case err != nil:
		return nil, err
	}
	response, err := io.ReadAll(io.LimitReader(connection, fileBytesMax))
	if err != nil {
		return nil, err
	}
	offered, err := parseCertificates("the response", response)
	if err != nil {
		return nil, err
	}
	return selectTrusted(offered, fingerprints, connection.ConnectionState().PeerCertificates)
}

// selectTrusted does not name the offered fingerprints in its errors, so that nobody copies an unauthenticated one.
func selectTrusted(offered []*x509.Certificate, fingerprints []Fingerprint, chain []*x509.Certificate) ([]byte, error) {
	var bundle []byte
	for _, want := range fingerprints {
		at := slices.IndexFunc(offered, func(c *x509.Certificate) bool { return fingerprintOf(c) == want })
		if at < 0 {
			return nil, fmt.Errorf("%w: it has no CA with the fingerprint %s", ErrPeer, want)
		}
		bundle = append(bundle, encodeCertificates(offered[at])...)
	}
	trusted, err := parse("", identityFiles{bundle}, time.Now())
	if err == nil {
		_, _, err = trusted.verify(chain, x509.ExtKeyUsageServerAuth, time.Now())
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrPeer, err)
	}
	return bundle, nil
}

func encodeCertificates(certificates ...*x509.Certificate) (text []byte) {
	for _, certificate := range certificates {
		text = append(text, encode("CERTIFICATE", certificate.Raw)...)
	}
	return text
}
