package config

import (
	"fmt"
	"strings"
	"time"
)

// HistoryAuto keeps old versions for two minutes, and for up to a day while that is cheap.
const HistoryAuto time.Duration = -1

// historyValue is a History as files and flags state it: a duration, or "auto".
type historyValue time.Duration

func (h historyValue) String() string {
	if time.Duration(h) == HistoryAuto {
		return "auto"
	}
	return time.Duration(h).String()
}

// MarshalText implements encoding.TextMarshaler.
func (h historyValue) MarshalText() ([]byte, error) { return []byte(h.String()), nil }

// UnmarshalTOML implements toml.Unmarshaler. The error is an ErrConfig.
func (h *historyValue) UnmarshalTOML(value any) error {
	if nanoseconds, ok := value.(int64); ok { // as the TOML library reads other durations
		value = time.Duration(nanoseconds)
	}
	text := strings.TrimSpace(fmt.Sprint(value))
	if strings.EqualFold(text, "auto") {
		*h = historyValue(HistoryAuto)
		return nil
	}
	duration, err := time.ParseDuration(text)
	if err != nil || duration < 0 {
		return historyError(fmt.Sprintf("%.80q", text))
	}
	*h = historyValue(duration)
	return nil
}

// The bounds of History. A commit has half of it to reach its shards, which must be more than txn.AttemptSpan.
const historyMin, historyMax = 15 * time.Second, 24 * time.Hour

func historyError(value string) error {
	return fmt.Errorf("%w: history is %s, need %v to %v, with the unit: \"2h\"; or \"auto\"",
		ErrConfig, value, historyMin, historyMax)
}
