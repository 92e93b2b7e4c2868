package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/dump"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/txn"
)

// Moment is the value of a flag that takes a time or a timestamp.
type Moment struct {
	Timestamp txn.Timestamp
	// IsTime is set for a time, which stands for the last timestamp of its millisecond.
	IsTime bool
}

// ParseMoment parses the value of a flag.
func ParseMoment(flag, text string) (Moment, error) {
	for _, base := range []int{10, 0} { // 0 accepts the notations of numeric flags, such as 0x
		if number, err := strconv.ParseUint(text, base, 64); err == nil {
			return Moment{Timestamp: txn.Timestamp(number)}, nil
		}
	}
	at, err := dump.ParseTime(text)
	if err == nil && at.UnixMilli() >= 0 {
		millis := min(uint64(at.UnixMilli()), txn.Timestamp(math.MaxUint64).Millis())
		return Moment{Timestamp: pace.EndOfMillisecond(txn.TimestampAt(millis)), IsTime: true}, nil
	}
	if errors.Is(err, dump.ErrNoZone) {
		return Moment{}, Usagef("invalid --%s %q: the time has %w", flag, text, err)
	}
	return Moment{}, Usagef("invalid --%s %q: must be a time such as 2027-01-31T12:00:00Z, or a viewline timestamp",
		flag, text)
}

// CheckTime says how long ago the time of a read is, so that a wrong zone shows. It fails if the cluster cannot tell
// the timestamp of that time.
func (a *App) CheckTime(ctx context.Context, c *clerk.Clerk, at Moment) error {
	if !at.IsTime {
		return nil
	}
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	clock, err := ReadClock(ctx, c)
	if err != nil {
		return err
	}
	choice, err := clock.ChooseAt(ctx, c, at)
	if err != nil || choice.HasLag {
		return cmp.Or(err, choice.Doubt)
	}
	if choice.Doubt != nil {
		fmt.Fprintf(a.Err, "warning: %v\n", choice.Doubt)
	} else {
		fmt.Fprintf(a.Err, "note: %s is %s\n", FormatTimestamp(at.Timestamp), clock.Ago(at.Timestamp))
	}
	return nil
}

func timeOf(at txn.Timestamp) time.Time { return time.UnixMilli(int64(at.Millis())) }

// FormatTimestamp returns the time of a timestamp.
func FormatTimestamp(at txn.Timestamp) string { return timeOf(at).UTC().Format(backup.TimeLayout) }

// FormatAge returns a text such as "1m30s ago".
func FormatAge(age time.Duration) string {
	const day = 24 * time.Hour
	age = age.Round(time.Second)
	text := age.Abs().String()
	if days := int64(age.Abs() / day); days > 2 {
		text = fmt.Sprintf("%d days", days)
	}
	if age < 0 {
		return text + " from now"
	}
	return text + " ago"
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
