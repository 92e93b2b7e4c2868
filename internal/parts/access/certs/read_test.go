package certs

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

const (
	ours   = "00112233445566778899aabbccddeeff"
	theirs = "ffeeddccbbaa99887766554433221100"
)

func newAuthority(t *testing.T, cluster string) *Authority {
	t.Helper()
	a, err := NewAuthority(cluster)
	require.NoError(t, err)
	return a
}

func issue(t *testing.T, a *Authority, names Names) string {
	t.Helper()
	names.Cluster = a.Cluster
	directory := t.TempDir()
	require.NoError(t, a.Issue(directory, names, false))
	return directory
}

func TestIssueAndRead(t *testing.T) {
	a := newAuthority(t, ours)
	user, err := Read(issue(t, a, Names{User: "ann@example.org"}))
	require.NoError(t, err)
	require.Equal(t, Names{Cluster: ours, User: "ann@example.org"}, user.Names)
	require.WithinDuration(t, time.Now().AddDate(1, 0, 0), user.Expires, time.Minute)

	addresses := []string{"db-1.example.org:7001", "[::1]:7001", "10.0.0.1:7001"}
	directory := issue(t, a, Names{Addresses: addresses})
	node, err := Read(directory)
	require.NoError(t, err)
	require.Equal(t, addresses, node.Addresses)
	leaf := node.certificate.Leaf
	require.Equal(t, []string{"db-1.example.org", "localhost"}, leaf.DNSNames)
	require.Len(t, leaf.IPAddresses, 3)
	for _, name := range []string{AuthoritiesFile, CertificateFile, KeyFile} {
		info, err := os.Stat(filepath.Join(directory, name))
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o600), info.Mode().Perm())
	}
}

func TestCAIsNeverOverwritten(t *testing.T) {
	directory := t.TempDir()
	a := newAuthority(t, ours)
	require.NoError(t, a.Write(directory))
	require.ErrorIs(t, newAuthority(t, ours).Write(directory), ErrExists)
	read, err := ReadAuthority(directory)
	require.NoError(t, err)
	require.Equal(t, ours, read.Cluster)
	require.True(t, read.certificate.Equal(a.certificate))
}

func TestRenewingKeepsTheKey(t *testing.T) {
	a := newAuthority(t, ours)
	directory := issue(t, a, Names{User: "ann"})
	key, first := content(t, directory, KeyFile), content(t, directory, CertificateFile)
	require.ErrorIs(t, a.Issue(directory, Names{Cluster: ours, User: "ann"}, false), ErrExists)
	require.Equal(t, first, content(t, directory, CertificateFile))
	require.NoError(t, a.Issue(directory, Names{Cluster: ours, User: "ann"}, true))
	require.NotEqual(t, first, content(t, directory, CertificateFile))
	require.Equal(t, key, content(t, directory, KeyFile))
	err := newAuthority(t, ours).Issue(directory, Names{Cluster: ours, User: "ann"}, true)
	require.ErrorContains(t, err, "the signing CA is missing")
}

func content(t *testing.T, directory, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(directory, name))
	require.NoError(t, err)
	return data
}

// utf16le is how some editors save a text.
func utf16le(text []byte) []byte {
	data := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(string(text))) {
		data = binary.LittleEndian.AppendUint16(data, unit)
	}
	return data
}

func TestInvalidFiles(t *testing.T) {
	a := newAuthority(t, ours)
	other := issue(t, a, Names{User: "bob"})
	der := func(name string) func([]byte) []byte {
		return func(data []byte) []byte {
			block, _ := pem.Decode(data)
			require.NotNil(t, block, name)
			return block.Bytes
		}
	}
	set := func(data []byte) func([]byte) []byte { return func([]byte) []byte { return data } }
	for _, test := range []struct {
		what, file string
		change     func([]byte) []byte
		want       string // nothing: it works
	}{
		{"byte-order mark", CertificateFile, func(d []byte) []byte { return append([]byte("\xef\xbb\xbf"), d...) }, ""},
		{"line ends of Windows", KeyFile, func(d []byte) []byte { return bytes.ReplaceAll(d, []byte("\n"), []byte("\r\n")) }, ""},
		{"UTF-16", AuthoritiesFile, utf16le, ""},
		{"wrong order", CertificateFile, func(d []byte) []byte { return append(bytes.Clone(a.bundle), d...) }, ""},
		{"text around it", CertificateFile, func(d []byte) []byte { return append([]byte("subject: ann\n"), d...) }, ""},
		{"no authority", AuthoritiesFile, nil, "ca.crt: no such file"},
		{"no key", KeyFile, nil, "tls.key: no such file; a certificate requires its private key"},
		{"only a key", CertificateFile, nil, "tls.crt: no such file, although tls.key exists"},
		{"empty", CertificateFile, set([]byte("\n")), "tls.crt: the file is empty"},
		{"another key", KeyFile, set(content(t, other, KeyFile)), "tls.key: the key does not match the certificate"},
		{"DER", CertificateFile, der("certificate"), "tls.crt: the file is DER, not PEM; to convert it: openssl x509"},
		{"a key as DER", KeyFile, der("key"), "tls.key: the file is DER, not PEM; to convert it: openssl pkey"},
		{"PKCS#12", KeyFile, set([]byte{0x30, 0x82, 4, 0, 2, 1, 3, 0x30, 0}), "tls.key: the file is PKCS#12"},
		{"encrypted", KeyFile, set([]byte("-----BEGIN ENCRYPTED PRIVATE KEY-----\nMAA=\n-----END ENCRYPTED PRIVATE KEY-----\n")), "encrypted with a password"},
		{"exchanged", CertificateFile, set(content(t, other, KeyFile)), "tls.crt: expected a certificate, found private key"},
		{"cut short", CertificateFile, func(d []byte) []byte { return d[:len(d)/2] }, "tls.crt: the file is damaged"},
		{"no PEM", CertificateFile, set([]byte("hello")), "tls.crt: the file is not PEM"},
		{"another authority", AuthoritiesFile, set(newAuthority(t, theirs).bundle), "not signed by a CA in ca.crt"},
		{"no authority but a user", AuthoritiesFile, set(content(t, other, CertificateFile)), "is not a CA"},
		{"larger than any", AuthoritiesFile, set(make([]byte, fileBytesMax+1)), "ca.crt: the file is larger than"},
	} {
		t.Run(test.what, func(t *testing.T) {
			directory := issue(t, a, Names{User: "ann"})
			path := filepath.Join(directory, test.file)
			if test.change == nil {
				require.NoError(t, os.Remove(path))
			} else {
				require.NoError(t, os.WriteFile(path, test.change(content(t, directory, test.file)), 0o600))
			}
			_, err := Read(directory)
			if test.want == "" {
				require.NoError(t, err)
				return
			}
			var file *FileError
			require.ErrorAs(t, err, &file)
			require.ErrorContains(t, err, test.want)
		})
	}
}

func TestInvalidNamesAndValidity(t *testing.T) {
	a := newAuthority(t, ours)
	node, user := Names{Cluster: ours, Addresses: []string{"a:1"}}, Names{Cluster: ours, User: "ann"}
	for want, change := range map[string]func(*x509.Certificate){
		"has no URI name":                 func(c *x509.Certificate) { c.URIs = nil },
		"cannot be for a node and a user": func(c *x509.Certificate) { c.URIs = append(node.uris(), user.uris()...) },
		"is for two users":                func(c *x509.Certificate) { c.URIs = append(user.uris(), Names{Cluster: ours, User: "bob"}.uris()...) },
		"is for two clusters":             func(c *x509.Certificate) { c.URIs = append(user.uris(), Names{Cluster: theirs, User: "ann"}.uris()...) },
		"the certificate has expired (valid until 2001-01-01 00:00 UTC; the local time is ": func(c *x509.Certificate) { c.NotBefore, c.NotAfter = date(2000), date(2001) },
		"not valid yet (valid from 2998-01-01 00:00 UTC; the local time is ":                func(c *x509.Certificate) { c.NotBefore, c.NotAfter = date(2998), date(2999) },
		"wrong extended key usage":               func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning} },
		"is not 32 hexadecimal digits":           func(c *x509.Certificate) { c.URIs = Names{Cluster: "ab", User: "ann"}.uris() },
		"need viewline://CLUSTER/node/HOST:PORT": func(c *x509.Certificate) { c.URIs = user.uris(); c.URIs[0].Path = "/admin/ann" },
	} {
		t.Run(want, func(t *testing.T) {
			_, err := Read(special(t, a, change))
			require.ErrorContains(t, err, want)
		})
	}
}

func date(year int) time.Time { return time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC) }

// special returns an identity directory with a modified user certificate.
func special(t *testing.T, a *Authority, change func(*x509.Certificate)) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template, err := newTemplate("test", 1)
	require.NoError(t, err)
	template.URIs = Names{Cluster: a.Cluster, User: "ann"}.uris()
	change(template)
	signed, err := a.sign(template, key.Public())
	require.NoError(t, err)
	secret, err := encodeKey(key)
	require.NoError(t, err)
	directory := t.TempDir()
	for name, data := range map[string][]byte{AuthoritiesFile: a.bundle, CertificateFile: encode("CERTIFICATE", signed.Raw), KeyFile: secret} {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), data, 0o600))
	}
	return directory
}

func TestIssueRejectsInvalidNames(t *testing.T) {
	a := newAuthority(t, ours)
	for _, names := range []Names{
		{},
		{User: "a b"},
		{User: "a/b"},
		{User: "\xff"},
		{User: string(make([]byte, 200))},
		{Addresses: []string{":7001"}},
		{Addresses: []string{"host"}},
		{Addresses: []string{"host:0"}},
		{Addresses: []string{"a/b:1"}},
		{User: "ann", Addresses: []string{"a:1"}},
	} {
		names.Cluster = ours
		require.ErrorIs(t, a.Issue(t.TempDir(), names, false), ErrName, "%v", names)
	}
	require.ErrorIs(t, a.Issue(t.TempDir(), Names{Cluster: "abc", User: "ann"}, false), ErrName)
}

func FuzzRead(f *testing.F) {
	a, err := NewAuthority(ours)
	require.NoError(f, err)
	directory := f.TempDir()
	require.NoError(f, a.Issue(directory, Names{Cluster: ours, User: "ann"}, false))
	whole, err := readFiles(directory)
	require.NoError(f, err)
	f.Add(whole[0], whole[1], whole[2])
	f.Add(utf16le(whole[0]), whole[1][:50], []byte{0x30, 0x82})
	f.Fuzz(func(t *testing.T, authorities, certificate, key []byte) {
		identity, err := parse(directory, identityFiles{authorities, certificate, key}, time.Now())
		if err != nil {
			var file *FileError
			require.ErrorAs(t, err, &file)
			return
		}
		if identity.certificate != nil {
			require.NoError(t, identity.validate())
		}
	})
}
