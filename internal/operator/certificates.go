package operator

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// CertificateWarningPeriod is how long before a certificate's expiry warnings start.
const CertificateWarningPeriod = 30 * 24 * time.Hour

// CertificatesWarning lists the nodes whose certificates expire soon, or returns "".
func CertificatesWarning(replicas []Replica, now time.Time) string {
	var soon []string
	first := time.Time{}
	for _, r := range OnePerProcess(replicas) {
		if r.CertificateEnds == nil || r.CertificateEnds.Sub(now) > CertificateWarningPeriod {
			continue
		}
		soon = append(soon, r.Address)
		if first.IsZero() || r.CertificateEnds.Before(first) {
			first = *r.CertificateEnds
		}
	}
	if len(soon) == 0 {
		return ""
	}
	slices.Sort(soon)
	return fmt.Sprintf("Certificates expire soon, the first at %s, on %s. To renew them: viewline cert node HOST:PORT --renew",
		first.UTC().Format("2006-01-02 15:04 MST"), strings.Join(soon, ", "))
}
