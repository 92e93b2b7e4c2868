package certs

import (
	"bytes"
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func overwrite(t *testing.T, directory, name string, parts ...[]byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(directory, name), slices.Concat(parts...), 0o600))
}

func TestANewCANeverCertifiesAnOldKey(t *testing.T) {
	old, next := newAuthority(t, ours), newAuthority(t, ours)
	names := Names{Cluster: ours, Addresses: []string{"a:1"}}
	for name, prepare := range map[string]func(t *testing.T, directory string){
		"renewal":             func(*testing.T, string) {},
		"deleted certificate": func(t *testing.T, d string) { require.NoError(t, os.Remove(filepath.Join(d, CertificateFile))) },
		"damaged certificate": func(t *testing.T, d string) { overwrite(t, d, CertificateFile, []byte("?")) },
		"interrupted renewal": func(t *testing.T, d string) {
			overwrite(t, d, CertificateFile, content(t, issue(t, next, names), CertificateFile), content(t, d, CertificateFile))
		},
	} {
		t.Run(name, func(t *testing.T) {
			directory := issue(t, old, names)
			leaked := content(t, directory, KeyFile)
			overwrite(t, directory, AuthoritiesFile, old.bundle, next.bundle)
			prepare(t, directory)
			require.NoError(t, next.Issue(directory, names, true))
			require.NotEqual(t, leaked, content(t, directory, KeyFile))

			overwrite(t, directory, AuthoritiesFile, next.bundle)
			identity, err := Read(directory)
			require.NoError(t, err)
			require.Len(t, identity.certificate.Certificate, 1)
		})
	}
}

func TestAFirstCertificateIsForTheOwnersKey(t *testing.T) {
	a, names := newAuthority(t, ours), Names{Cluster: ours, Addresses: []string{"a:1"}}
	directory := issue(t, a, names)
	own := content(t, directory, KeyFile)
	require.NoError(t, os.Remove(filepath.Join(directory, CertificateFile)))
	require.NoError(t, a.Issue(directory, names, false))
	require.Equal(t, own, content(t, directory, KeyFile))
}

func TestTheDirectoryIsUsableAtEachStepOfAKeyChange(t *testing.T) {
	old, next := newAuthority(t, ours), newAuthority(t, ours)
	directory, wanted := issue(t, old, Names{User: "ann"}), issue(t, next, Names{User: "ann"})
	overwrite(t, directory, AuthoritiesFile, old.bundle, next.bundle)
	before := []*x509.Certificate{open(t, directory).current.certificate.Leaf}
	for _, write := range keyRotationWrites(before, content(t, wanted, CertificateFile), content(t, wanted, KeyFile)) {
		overwrite(t, directory, write.name, write.data)
		_, err := Read(directory)
		require.NoError(t, err, "after writing %s", write.name)
	}
	require.Equal(t, content(t, wanted, CertificateFile), content(t, directory, CertificateFile))
}

// shortened returns the CA's certificate, signed again with a shorter lifetime.
func shortened(t *testing.T, a *Authority, lifetime time.Duration) []byte {
	t.Helper()
	template := *a.certificate
	template.NotAfter = time.Now().Add(lifetime)
	signed, err := a.sign(&template, a.key.Public())
	require.NoError(t, err)
	return encode("CERTIFICATE", signed.Raw)
}

func TestIdentityExpiresWithItsCA(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAuthority(t, ours)
		directory, short := issue(t, a, Names{User: "ann"}), shortened(t, a, 48*time.Hour)
		overwrite(t, directory, AuthoritiesFile, short)
		identity := open(t, directory).Identity()
		require.WithinDuration(t, time.Now().Add(48*time.Hour), identity.Expires, 0)
		require.True(t, identity.ExpiresWithCA)
		require.Contains(t, identity.Remedy(), "the CA is what expires")

		overwrite(t, directory, AuthoritiesFile, short, a.bundle)
		identity = open(t, directory).Identity()
		require.WithinDuration(t, time.Now().AddDate(1, 0, 0), identity.Expires, 0, "the renewed CA counts")
		require.False(t, identity.ExpiresWithCA)

		overwrite(t, directory, AuthoritiesFile, short)
		time.Sleep(49 * time.Hour)
		_, err := Read(directory)
		require.ErrorIs(t, err, ErrExpired)
		require.ErrorContains(t, err, "the CA ")
	})
}

func TestExpiryIsReportedUntilRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, names := newAuthority(t, ours), Names{Cluster: ours, Addresses: []string{"a:1"}}
		directory := issue(t, a, names)
		var log bytes.Buffer
		source, err := Open(directory, slog.New(slog.NewTextHandler(&log, nil)))
		require.NoError(t, err)
		identity := source.Identity()
		logged := func(at time.Duration, text string) int {
			time.Sleep(time.Until(identity.Expires.Add(at)))
			source.LogExpiry()
			return strings.Count(log.String(), text)
		}
		require.Zero(t, logged(-31*24*time.Hour, "level="))
		require.Equal(t, 1, logged(-time.Minute, "expires soon"))
		require.Equal(t, 1, logged(0, "level="))
		require.NoError(t, source.Expired())
		require.Equal(t, 1, logged(time.Second, "level=ERROR"))
		require.Equal(t, 1, logged(time.Minute, "level=ERROR"))
		require.ErrorIs(t, source.Expired(), ErrExpired)

		err = identity.checkServer([]*x509.Certificate{identity.certificate.Leaf}, "a:1", "a", &ClientOptions{})
		require.ErrorIs(t, err, ErrPeerExpired)

		require.NoError(t, a.Issue(directory, names, true))
		require.Equal(t, 1, logged(2*time.Hour, "level=ERROR"))
		require.NoError(t, source.Expired())
	})
}

func TestANodeCertificateNamesItsHostAndLoopback(t *testing.T) {
	identity := open(t, issue(t, newAuthority(t, ours), Names{Addresses: []string{"10.0.0.1:1"}})).Identity()
	leaf := identity.certificate.Leaf
	for _, host := range []string{"10.0.0.1", "localhost", "127.0.0.1", "::1"} {
		require.NoError(t, leaf.VerifyHostname(host))
	}
	err := identity.checkServer([]*x509.Certificate{leaf}, "10.0.0.2:1", "10.0.0.2", &ClientOptions{})
	require.ErrorContains(t, err, "presents the certificate of node 10.0.0.1:1", "a client refuses another host")
	err = identity.checkServer([]*x509.Certificate{leaf}, "127.0.0.1:1", "127.0.0.1", &ClientOptions{Exact: true})
	require.ErrorIs(t, err, ErrPeer, "between nodes, the loopback names do not count")
}

func TestOpenSSLTrustSettingsGetAConversionCommand(t *testing.T) {
	a := newAuthority(t, ours)
	directory := issue(t, a, Names{User: "ann"})
	serverAuth := []byte{0x30, 0x0c, 0x30, 0x0a, 0x06, 0x08, 0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01}
	overwrite(t, directory, AuthoritiesFile, encode("TRUSTED CERTIFICATE", slices.Concat(a.certificate.Raw, serverAuth)))
	_, err := Read(directory)
	require.ErrorContains(t, err, "openssl x509 -in ca.crt -out")

	overwrite(t, directory, AuthoritiesFile, encode("TRUSTED CERTIFICATE", a.certificate.Raw))
	_, err = Read(directory)
	require.NoError(t, err, "without trust settings it is an ordinary certificate")
}

func TestEveryCAOfABundleIsTrustedOrReported(t *testing.T) {
	old, next := newAuthority(t, ours), newAuthority(t, ours) // with the same subject
	directory := issue(t, old, Names{Addresses: []string{"a:1"}})
	caller := []*x509.Certificate{open(t, issue(t, next, Names{User: "ann"})).current.certificate.Leaf}
	for _, parts := range [][][]byte{{old.bundle, next.bundle}, {next.bundle, old.bundle}, {bytes.TrimSpace(old.bundle), next.bundle}} {
		overwrite(t, directory, AuthoritiesFile, parts...)
		identity := open(t, directory).Identity()
		require.NoError(t, identity.Warning)
		who, _ := identity.authenticate(caller, idOf(t, ours))
		require.Equal(t, "ann", who.Name, who.Refusal)
	}
	overwrite(t, directory, AuthoritiesFile, old.bundle, next.bundle[:len(next.bundle)/2])
	var log bytes.Buffer
	_, err := Open(directory, slog.New(slog.NewTextHandler(&log, nil)))
	require.NoError(t, err)
	require.Contains(t, log.String(), "1 of its 2 PEM blocks are damaged")
}

func TestLifetimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, a := time.Now(), newAuthority(t, ours)
		ca := filepath.Join(t.TempDir(), "ca")
		require.NoError(t, a.Write(ca))
		requireExpiry := func(at time.Time, read func() error) {
			time.Sleep(time.Until(at))
			require.NoError(t, read())
			time.Sleep(time.Second)
			require.ErrorIs(t, read(), ErrExpired)
		}
		directory := issue(t, a, Names{User: "ann"})
		requireExpiry(began.AddDate(1, 0, 0), func() error { _, err := Read(directory); return err })

		time.Sleep(time.Until(began.AddDate(9, 6, 0)))
		late := open(t, issue(t, a, Names{User: "ann"})).Identity()
		require.WithinDuration(t, began.AddDate(10, 0, 0), late.Expires, 0)
		require.True(t, late.ExpiresWithCA)
		requireExpiry(began.AddDate(10, 0, 0), func() error { _, err := ReadAuthority(ca); return err })
	})
}
