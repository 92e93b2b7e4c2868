package certs

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"io"
	"path/filepath"
	"slices"
	"time"
)

// inputName stands for a path in the errors of InstallAuthority.
const inputName = "the input"

// InstallAuthority replaces the ca.crt of a CA's directory with the certificates in input, and its ca.key with the key
// in input, if there is one. It changes nothing unless the result is a usable CA of the same cluster. The old CA may
// have expired.
func InstallAuthority(directory string, input io.Reader) error {
	keyPath := filepath.Join(directory, AuthorityKeyFile)
	secret, err := readFile(keyPath)
	if err != nil {
		return err
	}
	if secret == nil {
		return fileErrorf(keyPath, "no such file; need the directory of a CA, such as join-ca")
	}
	current, err := Read(directory)
	if err != nil {
		return err
	}
	bundle, newSecret, err := readAuthorityInput(input)
	if err != nil {
		return err
	}
	if newSecret != nil {
		keyPath, secret = inputName, newSecret
	}
	next, err := parseAuthority(inputName, keyPath, bundle, secret)
	if err != nil {
		return err
	}
	isSameCluster := func(c *x509.Certificate) bool { return clusterOfAuthority(c) == next.Cluster }
	if !slices.ContainsFunc(current.authorities, isSameCluster) {
		return fileErrorf(inputName, "the CA belongs to another cluster: %s", cmp.Or(next.Cluster, "it names none"))
	}
	// While the key changes, ca.crt has the certificates of both keys, so the directory is usable after a crash.
	both := slices.Concat(bundle, encodeCertificates(current.authorities...))
	for _, write := range []fileWrite{{AuthoritiesFile, both}, {AuthorityKeyFile, secret}, {AuthoritiesFile, bundle}} {
		if err := writeFile(filepath.Join(directory, write.name), write.data); err != nil {
			return err
		}
	}
	return nil
}

// readAuthorityInput splits concatenated PEM files into the contents of ca.crt and ca.key, which is nil without a key.
func readAuthorityInput(input io.Reader) (bundle, secret []byte, err error) {
	text, err := io.ReadAll(io.LimitReader(input, fileBytesMax+1))
	if err != nil {
		return nil, nil, err
	}
	if len(text) > fileBytesMax {
		return nil, nil, fileErrorf(inputName, "it is larger than %d bytes", fileBytesMax)
	}
	text = bytes.ReplaceAll(toUTF8(text), []byte("\ufeff"), nil) // each of the files may have one
	certificates, err := parseCertificates(inputName, text)
	if err != nil {
		return nil, nil, err
	}
	bundle = encodeCertificates(certificates...)
	_, unusable := parse(inputName, identityFiles{bundle}, time.Now())
	err = cmp.Or(checkSkippedBlocks(inputName, text), unusable)
	if err != nil || !bytes.Contains(text, []byte("PRIVATE KEY")) {
		return bundle, nil, err
	}
	key, err := parseKey(inputName, text)
	if err != nil {
		return nil, nil, err
	}
	secret, err = encodeKey(key)
	return bundle, secret, err
}
