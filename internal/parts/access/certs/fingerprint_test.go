package certs

import (
	"crypto/x509"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseFingerprints(t *testing.T) {
	one, colons := strings.Repeat("ab", 32), strings.Repeat("AB:", 31)+"AB"
	for text, count := range map[string]int{
		one: 1, colons: 1, "\ufeff" + one + "\r\n": 1, "sha256:" + one: 1, "SHA256 Fingerprint=" + colons + "\n": 1,
		one + ", " + colons: 2, one + "\r\n" + one: 2, "CA fingerprint: " + one: 1,
		" ": 0, ",": 0, one[2:]: 0, one + "ab": 0, "g" + one[1:]: 0, one + ",ab": 0, "vljoin_" + one: 0,
		"SHA1 Fingerprint=" + colons[:59]: 0,
	} {
		fingerprints, err := ParseFingerprints(text)
		require.Len(t, fingerprints, count, text)
		require.Equal(t, count == 0, err != nil, text)
		for _, fingerprint := range fingerprints {
			require.EqualValues(t, one, fingerprint, text)
		}
	}
}

// Anybody can offer the right CA, which is public, beside their own.
func TestOnlyCAsWithTheFingerprintsAreTrusted(t *testing.T) {
	right, rightCA, _ := authorityFiles(t, "1")
	other, otherCA, _ := authorityFiles(t, "1")
	fetch := func(signer *Authority, wanted ...*Authority) (string, error) {
		files, err := signer.newIdentity(Names{Cluster: signer.Cluster, Addresses: []string{"db:1"}})
		require.NoError(t, err)
		chain, err := parseCertificates("", files[1])
		require.NoError(t, err)
		var fingerprints []Fingerprint
		for _, a := range wanted {
			fingerprints = append(fingerprints, fingerprintOf(a.certificate))
		}
		bundle, err := selectTrusted([]*x509.Certificate{other.certificate, right.certificate}, fingerprints, chain)
		return string(bundle), err
	}
	bundle, err := fetch(right, right)
	require.NoError(t, err)
	require.Equal(t, rightCA, bundle)
	bundle, err = fetch(other, right, other)
	require.NoError(t, err)
	require.Equal(t, rightCA+otherCA, bundle)

	_, err = fetch(other, right)
	require.ErrorIs(t, err, ErrPeer)
	unknown, _, _ := authorityFiles(t, "1")
	_, err = fetch(right, right, unknown)
	require.ErrorContains(t, err, "no CA with the fingerprint")
}
