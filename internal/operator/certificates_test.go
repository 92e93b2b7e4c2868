package operator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCertificatesWarning(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	in := func(days int) *time.Time {
		at := now.AddDate(0, 0, days)
		return &at
	}
	replicas := []Replica{{Address: "c:1", CertificateEnds: in(29)}, {Address: "a:1", CertificateEnds: in(31)}, {Address: "b:1"}, {Address: "c:1", CertificateEnds: in(29)}}
	require.Equal(t, "Certificates expire soon, the first at 2030-01-30 00:00 UTC, on c:1. To renew them: viewline cert node HOST:PORT --renew", CertificatesWarning(replicas, now))
	require.Empty(t, CertificatesWarning(replicas[1:3], now))
}

func TestCertificatesWarningStarts30DaysBeforeExpiry(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	ends := now.AddDate(0, 0, 30)
	replicas := []Replica{{Address: "a:1", CertificateEnds: &ends}}
	require.NotEmpty(t, CertificatesWarning(replicas, now))
	require.Empty(t, CertificatesWarning(replicas, now.Add(-time.Second)))
}
