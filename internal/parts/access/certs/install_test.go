package certs

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func authorityFiles(t *testing.T, cluster string) (a *Authority, certificate, key string) {
	a, err := NewAuthority(strings.Repeat(cluster, 32))
	require.NoError(t, err)
	bundle, secret, err := a.PEM()
	require.NoError(t, err)
	return a, string(bundle), string(secret)
}

func TestInstallAuthority(t *testing.T) {
	old, oldCA, oldKey := authorityFiles(t, "1")
	_, newCA, newKey := authorityFiles(t, "1")
	_, foreignCA, foreignKey := authorityFiles(t, "2")
	user, err := old.IssueFiles(Names{Cluster: old.Cluster, User: "ann"})
	require.NoError(t, err)
	windows := func(file string) string { return "\ufeff" + strings.ReplaceAll(file, "\n", "\r\n") }
	for name, c := range map[string]struct{ input, failure, certificates, key string }{
		"trust both":     {oldCA + newCA, "", oldCA + newCA, oldKey},
		"new key":        {newKey + oldCA + newCA, "", oldCA + newCA, newKey},
		"saved oddly":    {windows(strings.TrimSpace(newCA)) + windows(newKey), "", newCA, newKey},
		"empty":          {"", "empty", oldCA, oldKey},
		"no key":         {newCA, "matches no certificate", oldCA, oldKey},
		"only a key":     {newKey, "expected a certificate", oldCA, oldKey},
		"truncated key":  {oldCA + newCA + newKey[:100], "damaged", oldCA, oldKey},
		"other cluster":  {oldCA + foreignCA + foreignKey, "another cluster", oldCA, oldKey},
		"user's":         {oldCA + string(user[CertificateFile]), "is not a CA", oldCA, oldKey},
		"beyond a limit": {oldCA + strings.Repeat("\n", fileBytesMax), "larger", oldCA, oldKey},
	} {
		directory := t.TempDir()
		require.ErrorContains(t, InstallAuthority(directory, strings.NewReader(c.input)), "no such file")
		require.NoError(t, old.Write(directory))
		err := InstallAuthority(directory, strings.NewReader(c.input))
		if c.failure == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.failure, name)
		}
		installed, err := ReadAuthority(directory)
		require.NoError(t, err, name)
		certificates, key, err := installed.PEM()
		require.NoError(t, err)
		require.Equal(t, []string{c.certificates, c.key}, []string{string(certificates), string(key)}, name)
	}
}

func TestInstallAuthorityAfterExpiry(t *testing.T) {
	directory := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		old, oldCA, _ := authorityFiles(t, "1")
		require.NoError(t, old.Write(directory))
		time.Sleep(time.Until(old.certificate.NotAfter) + time.Hour)
		require.ErrorIs(t, InstallAuthority(directory, strings.NewReader(oldCA)), ErrExpired)
		_, newCA, newKey := authorityFiles(t, "1")
		require.NoError(t, InstallAuthority(directory, strings.NewReader(newCA+newKey)))
	})
}
