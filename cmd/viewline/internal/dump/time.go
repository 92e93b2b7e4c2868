package dump

import (
	"errors"
	"strings"
	"time"
)

// ErrNoZone means that a time is valid, except that it lacks a zone.
var ErrNoZone = errors.New("no zone; add Z for UTC, or an offset such as +01:00")

// ParseTime parses RFC 3339, and the variants that people and databases write: with spaces, without seconds, or with a
// zone such as +0100, +01 or UTC.
func ParseTime(text string) (at time.Time, err error) {
	normal := strings.Replace(strings.ToUpper(strings.TrimSpace(text)), " ", "T", 1)
	normal = strings.ReplaceAll(strings.Replace(normal, "UTC", "Z", 1), " ", "")
	for _, local := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04"} {
		for _, zone := range []string{"Z07:00", "Z0700", "Z07"} {
			if at, err = time.Parse(local+zone, normal); err == nil {
				return at, nil
			}
		}
		if _, err := time.Parse(local, normal); err == nil {
			return time.Time{}, ErrNoZone
		}
	}
	return time.Time{}, err
}
