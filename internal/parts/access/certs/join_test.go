package certs

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestKeepNodeKeepsRecentAddressesAndRepairsTheDirectory(t *testing.T) {
	a, err := NewAuthority(strings.Repeat("a", 32))
	require.NoError(t, err)
	directory := t.TempDir()
	keep := func(address string) []string {
		require.NoError(t, a.KeepNode(directory, []string{address}))
		identity, err := Read(directory)
		require.NoError(t, err)
		return identity.Addresses
	}
	keep("a:1")
	require.Equal(t, []string{"b:1", "a:1"}, keep("b:1"))
	for i := range formerAddressesMax {
		require.LessOrEqual(t, len(keep(fmt.Sprintf("c:%d", i+1))), formerAddressesMax+1)
	}
	for _, name := range []string{CertificateFile, KeyFile, AuthoritiesFile} { // as after a crash between two writes
		require.NoError(t, os.Remove(filepath.Join(directory, name)))
		require.Contains(t, keep("d:1"), "d:1")
		require.NoError(t, os.Truncate(filepath.Join(directory, name), 0))
		require.Contains(t, keep("d:1"), "d:1")
	}
	for _, address := range []string{"[2001:db8::1]:1", "[fe80::1%eth0]:1", "DB_1.example.org.:1"} {
		require.Equal(t, address, keep(address)[0])
	}
}

func TestKeepNodeFollowsAReplacedCA(t *testing.T) {
	old, next, directory := newAuthority(t, ours), newAuthority(t, ours), t.TempDir()
	keep := func(signer *Authority, trusted ...*Authority) *x509.Certificate {
		a := *signer
		a.bundle = nil
		for _, ca := range trusted {
			a.bundle = append(a.bundle, ca.bundle...)
		}
		require.NoError(t, a.KeepNode(directory, []string{"a:1"}))
		files, err := readFiles(directory)
		require.NoError(t, err)
		require.Equal(t, a.bundle, files[0])
		identity, err := Read(directory)
		require.NoError(t, err)
		require.NoError(t, identity.certificate.Leaf.CheckSignatureFrom(signer.certificate))
		return identity.certificate.Leaf
	}
	first := keep(old, old)
	require.Equal(t, first, keep(old, old))
	require.NotEqual(t, first.RawSubjectPublicKeyInfo, keep(next, next).RawSubjectPublicKeyInfo)
	keep(next, next, old)
	keep(old, next, old)
}

// Each bubble starts at the same time, so the second one has an earlier clock.
func TestCertificatesSurviveAClockThatWasAhead(t *testing.T) {
	authority, inTimeZone, farAhead := filepath.Join(t.TempDir(), "ca"), t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(26 * time.Hour)
		a := newAuthority(t, ours)
		require.NoError(t, a.Write(authority))
		require.NoError(t, a.KeepNode(inTimeZone, []string{"a:1"}))
		time.Sleep(30 * 24 * time.Hour)
		require.NoError(t, a.KeepNode(farAhead, []string{"b:1"}))
	})
	synctest.Test(t, func(t *testing.T) {
		a, err := ReadAuthority(authority)
		require.NoError(t, err)
		_, err = Read(inTimeZone)
		require.NoError(t, err)
		_, err = Read(farAhead)
		require.ErrorIs(t, err, ErrNotYetValid)
		require.NoError(t, a.KeepNode(farAhead, []string{"b:1"}))
		_, err = Read(farAhead)
		require.NoError(t, err)
	})
}
