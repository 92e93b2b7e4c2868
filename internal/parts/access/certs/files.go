package certs

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf16"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// The files of an identity directory, and the private key of a CA.
const (
	AuthoritiesFile  = "ca.crt"
	CertificateFile  = "tls.crt"
	KeyFile          = "tls.key"
	AuthorityKeyFile = "ca.key"
)

// fileBytesMax is larger than any file with certificates.
const fileBytesMax = 1 << 20

// FileError means that a file in an identity directory or a CA directory is unusable.
type FileError struct {
	File  string
	Cause error
}

// Error names the file and says what is wrong with it.
func (e *FileError) Error() string { return fmt.Sprintf("certs: %s: %v", e.File, e.Cause) }

// Unwrap returns the cause.
func (e *FileError) Unwrap() error { return e.Cause }

func fileErrorf(file, format string, arguments ...any) error {
	return &FileError{File: file, Cause: fmt.Errorf(format, arguments...)}
}

// readFile returns a file's content, or nil if the file does not exist.
func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, &FileError{File: path, Cause: withoutPath(err)}
	}
	defer file.Close() //nolint:errcheck // it was only read
	data, err := io.ReadAll(io.LimitReader(file, fileBytesMax+1))
	if err != nil {
		return nil, &FileError{File: path, Cause: withoutPath(err)}
	}
	if len(data) > fileBytesMax {
		return nil, fileErrorf(path, "the file is larger than %d bytes", fileBytesMax)
	}
	if data == nil {
		data = []byte{} // distinguish an empty file from a missing one
	}
	return data, nil
}

// withoutPath strips the path from an error, because FileError already has it.
func withoutPath(err error) error {
	if of := (*fs.PathError)(nil); errors.As(err, &of) {
		return of.Err
	}
	return err
}

// toUTF8 removes a byte-order mark and converts UTF-16, which some editors write.
func toUTF8(data []byte) []byte {
	big := bytes.HasPrefix(data, []byte{0xfe, 0xff})
	if !big && !bytes.HasPrefix(data, []byte{0xff, 0xfe}) {
		return bytes.TrimPrefix(data, []byte("\xef\xbb\xbf"))
	}
	units := make([]uint16, 0, len(data)/2)
	for i := 2; i+1 < len(data); i += 2 {
		unit := uint16(data[i]) | uint16(data[i+1])<<8
		if big {
			unit = unit<<8 | unit>>8
		}
		units = append(units, unit)
	}
	return []byte(string(utf16.Decode(units)))
}

// pemBlocks returns the PEM blocks of a file, or an error that says what the file is instead.
func pemBlocks(path string, data []byte) ([]*pem.Block, error) {
	var found []*pem.Block
	// `cat` joins two blocks on one line if the first file has no final newline.
	for rest := bytes.ReplaceAll(toUTF8(data), []byte("----------BEGIN"), []byte("-----\n-----BEGIN")); ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		found = append(found, block)
	}
	name := filepath.Base(path)
	switch {
	case len(found) > 0:
		return found, nil
	case len(bytes.TrimSpace(data)) == 0:
		return nil, fileErrorf(path, "the file is empty")
	case bytes.Contains(data, []byte("-----BEGIN")):
		return nil, fileErrorf(path, "the file is damaged: it has no complete block from -----BEGIN to -----END")
	case isPKCS12(data):
		return nil, fileErrorf(path, "the file is PKCS#12, not PEM; to convert it: openssl pkcs12 -in %s -nodes -out ALL.pem", name)
	case data[0] == 0x30 && strings.HasSuffix(name, ".key"):
		return nil, fileErrorf(path, "the file is DER, not PEM; to convert it: openssl pkey -inform der -in %s -out KEY.pem", name)
	case data[0] == 0x30:
		return nil, fileErrorf(path, "the file is DER, not PEM; to convert it: openssl x509 -inform der -in %s -out CERTIFICATE.pem", name)
	}
	return nil, fileErrorf(path, "the file is not PEM: no line starts with -----BEGIN")
}

// checkSkippedBlocks returns an error if a file has damaged PEM blocks beside usable ones. The decoder skips them silently.
func checkSkippedBlocks(path string, data []byte) error {
	found, _ := pemBlocks(path, data)
	if peeked := bytes.Count(toUTF8(data), []byte("-----BEGIN")); peeked > len(found) {
		return fileErrorf(path, "%d of its %d PEM blocks are damaged, and are ignored", peeked-len(found), peeked)
	}
	return nil
}

// isPKCS12 reports whether data begins like PKCS#12: a sequence whose first element is the number 3.
func isPKCS12(data []byte) bool {
	if len(data) < 8 || data[0] != 0x30 {
		return false
	}
	header := 2
	if data[1] > 0x80 {
		header += int(data[1] & 0x7f)
	}
	return len(data) > header+3 && bytes.Equal(data[header:header+3], []byte{2, 1, 3})
}

// parseCertificates returns the certificates of a file; there is at least one.
func parseCertificates(path string, data []byte) ([]*x509.Certificate, error) {
	found, err := pemBlocks(path, data)
	if err != nil {
		return nil, err
	}
	var certificates []*x509.Certificate
	for _, block := range found {
		if block.Type != "CERTIFICATE" && block.Type != "TRUSTED CERTIFICATE" {
			continue
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil && block.Type == "TRUSTED CERTIFICATE" {
			return nil, fileErrorf(path, "the file contains a TRUSTED CERTIFICATE, whose OpenSSL trust settings are not supported; "+
				"to convert each such certificate: openssl x509 -in %s -out CERTIFICATE.pem", filepath.Base(path))
		}
		if err != nil {
			return nil, fileErrorf(path, "a certificate is damaged: %w", err)
		}
		certificates = append(certificates, certificate)
	}
	if len(certificates) == 0 {
		return nil, fileErrorf(path, "expected a certificate, found %s", strings.ToLower(found[0].Type))
	}
	return certificates, nil
}

// parseKey returns the private key of a file.
func parseKey(path string, data []byte) (crypto.Signer, error) {
	found, err := pemBlocks(path, data)
	if err != nil {
		return nil, err
	}
	for _, block := range found {
		var key any
		switch {
		case block.Type == "ENCRYPTED PRIVATE KEY", strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return nil, fileErrorf(path, "the key is encrypted with a password; to decrypt it: openssl pkey -in %s -out KEY.pem", filepath.Base(path))
		case block.Type == "PRIVATE KEY":
			key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
		case block.Type == "EC PRIVATE KEY":
			key, err = x509.ParseECPrivateKey(block.Bytes)
		case block.Type == "RSA PRIVATE KEY":
			key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
		default:
			continue
		}
		if err != nil {
			return nil, fileErrorf(path, "the key is damaged: %w", err)
		}
		if signer, ok := key.(crypto.Signer); ok {
			return signer, nil
		}
		return nil, fileErrorf(path, "key type %T is not supported by TLS", key)
	}
	return nil, fileErrorf(path, "expected a private key, found %s", strings.ToLower(found[0].Type))
}

// publicKey is implemented by the public keys of all algorithms.
type publicKey interface {
	Equal(other crypto.PublicKey) bool
}

func keyMatches(key crypto.Signer, certificate *x509.Certificate) bool {
	public, ok := key.Public().(publicKey)
	return ok && public.Equal(certificate.PublicKey)
}

// writeFile writes a file that only its owner can read, durably and atomically.
func writeFile(path string, data []byte) error {
	if err := fsutil.MkdirAll(filepath.Dir(path)); err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	temporary := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+"-"+rand.Text()) // writers hold no lock
	if err := fsutil.WriteFile(path, temporary, data, 0o600); err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	return nil
}
