package cli

import (
	"math"
	"strconv"
	"time"

	"github.com/viewline/viewline/internal/backup"
	"github.com/viewline/viewline/txn"
)

// ParseAt parses the value of --at: a timestamp, or a time, which stands for the last timestamp of its millisecond.
func ParseAt(text string) (txn.Timestamp, error) {
	for _, base := range []int{10, 0} { // 0 accepts the notations of numeric flags, such as 0x
		if number, err := strconv.ParseUint(text, base, 64); err == nil {
			return txn.Timestamp(number), nil
		}
	}
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || at.UnixMilli() < 0 {
		return 0, Usagef("invalid --at %q: must be a time such as 2027-01-31T12:00:00Z, or a timestamp", text)
	}
	millis := min(uint64(at.UnixMilli()), txn.Timestamp(math.MaxUint64).Millis())
	return txn.TimestampAt(millis) + (txn.TimestampAt(1) - 1), nil
}

// FormatTimestamp returns the time of a timestamp.
func FormatTimestamp(at txn.Timestamp) string {
	return time.UnixMilli(int64(at.Millis())).UTC().Format(backup.TimeLayout)
}
