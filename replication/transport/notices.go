package transport

import (
	"fmt"

	"github.com/viewline/viewline/internal/telemetry"
)

// notices logs each warning at most once a minute for each subject, with the number of suppressed ones.
type notices struct{ *telemetry.Notices }

// warn logs a warning about a subject, given by its name and value.
func (n *notices) warn(message, subject string, value any, more ...any) {
	n.Warn(message, fmt.Sprint(value), append([]any{subject, value}, more...)...)
}
