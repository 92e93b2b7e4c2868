package dump

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/txn"
)

const (
	// The range of an expiry. Unix time in seconds, milliseconds or microseconds is below it when read as a timestamp,
	// and would delete the key if it were accepted.
	expiryYearMin = 1990
	expiryYearMax = 4199 // the largest timestamp is in this year
	// nanosecondsMin is the year 2000 as Unix time in nanoseconds, and 2084 as a timestamp.
	nanosecondsMin = 946_684_800e9

	expiryExample = "2031-12-31T23:59:00Z"
)

// FormatExpiry returns an expiry in RFC 3339 format, or "" for none.
func FormatExpiry(expires txn.Timestamp) string {
	if expires == 0 {
		return ""
	}
	return time.UnixMilli(int64(expires.Millis())).UTC().Format("2006-01-02T15:04:05.000Z07:00")
}

// parseExpiry parses a decimal timestamp, a time with a zone, or one of the ways to write none.
func (r *Reader) parseExpiry(text string) (txn.Timestamp, error) {
	text = strings.TrimSpace(text)
	if slices.Contains([]string{"", `\N`, "NULL", "NA", "NAT", "INFINITY"}, strings.ToUpper(text)) {
		return 0, nil
	}
	if number, err := strconv.ParseUint(text, 10, 64); err == nil {
		return r.checkTimestamp(txn.Timestamp(number))
	}
	at, err := ParseTime(text)
	millis := uint64(at.UnixMilli())
	if err == nil && at.UTC().Year() >= expiryYearMin && millis <= txn.Timestamp(math.MaxUint64).Millis() {
		return txn.TimestampAt(millis), nil
	}
	if errors.Is(err, ErrNoZone) {
		return 0, fmt.Errorf("expires is %.50q, which has %w", text, err)
	}
	return 0, fmt.Errorf("expires is %.50q; it must be empty, a viewline timestamp, or a time with a zone such as %s, "+
		"in the years %d to %d", text, expiryExample, expiryYearMin, expiryYearMax)
}

// isAmbiguous reports whether a timestamp is also a whole second of Unix time in nanoseconds.
func isAmbiguous(expires txn.Timestamp) bool { return expires >= nanosecondsMin && expires%1e9 == 0 }

// checkTimestamp rejects a number that is probably Unix time. A distant timestamp looks like one in nanoseconds, and is
// accepted only with a zero counter, as export writes it.
func (r *Reader) checkTimestamp(expires txn.Timestamp) (txn.Timestamp, error) {
	unit := "seconds, milliseconds or microseconds"
	switch {
	case time.UnixMilli(int64(expires.Millis())).UTC().Year() < expiryYearMin:
	case expires < nanosecondsMin:
		return expires, nil
	case expires != txn.TimestampAt(expires.Millis()):
		unit = "nanoseconds"
	case isAmbiguous(expires) && r.Cells != CellsExport:
		return 0, fmt.Errorf("expires is %d, which may be Unix time in nanoseconds; write a time such as %s, or pass "+
			"--cells export if it is a viewline timestamp", uint64(expires), expiryExample)
	default:
		return expires, nil
	}
	return 0, fmt.Errorf("expires is %d, which looks like Unix time in %s, not like a viewline timestamp; "+
		"write a time such as %s", uint64(expires), unit, expiryExample)
}
