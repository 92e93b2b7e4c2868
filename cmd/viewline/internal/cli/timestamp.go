package cli

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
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

// ExplainSnapshot adds readable times to the error of a read at a timestamp, which is 0 if it is unknown.
func ExplainSnapshot(err error, at txn.Timestamp) error {
	var age *txn.LimitError
	switch {
	case errors.Is(err, clerk.ErrFutureTimestamp):
		return fmt.Errorf("%s is in the future: %w", FormatTimestamp(at), clerk.ErrFutureTimestamp)
	case errors.Is(err, clerk.ErrSnapshotTooOld) && errors.As(err, &age):
		kept := (time.Duration(age.Limit) * time.Millisecond).Round(time.Second)
		if at == 0 {
			return fmt.Errorf("the history reaches back only %v: %w", kept, err)
		}
		return fmt.Errorf("the history reaches back only %v, not to %s: %w", kept, FormatTimestamp(at), err)
	}
	return err
}
