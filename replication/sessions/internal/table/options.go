package table

import (
	"cmp"
	"errors"
	"fmt"
)

// Errors of Validate and Apply.
var (
	// ErrOptions: a bound is out of range.
	ErrOptions = errors.New("sessions: bad options")
	// ErrInvariant: the caller or the state machine broke its contract. The table applies nothing from then on.
	ErrInvariant = errors.New("sessions: broken invariant")
)

// Defaults for fields of Options that are 0.
const (
	SessionsDefault          = 10_000
	WindowDefault            = 64
	SessionReplyBytesDefault = 1 << 20
	ReplyBytesDefault        = 64 << 20
)

// The largest values of Options.
const (
	SessionsLimit          = 1 << 20
	WindowLimit            = 1 << 10
	SessionReplyBytesLimit = 1 << 30
	ReplyBytesLimit        = 1 << 40
)

// Options are the bounds of a table. They affect the results of requests, so they must be the same on all replicas of
// a group and can never change.
type Options struct {
	// SessionsMax is the maximum number of sessions, up to SessionsLimit.
	SessionsMax int
	// WindowMax is the maximum number of open request numbers per session, up to WindowLimit.
	WindowMax int
	// SessionReplyBytesMax bounds the cached replies of one session, up to SessionReplyBytesLimit, and ReplyBytesMax
	// those of all sessions, up to ReplyBytesLimit. Each reply counts 10 extra bytes. The first limit must not exceed
	// the second.
	SessionReplyBytesMax, ReplyBytesMax int
}

// WithDefaults fills in fields that are 0.
func (o Options) WithDefaults() Options {
	o.SessionsMax = cmp.Or(o.SessionsMax, SessionsDefault)
	o.WindowMax = cmp.Or(o.WindowMax, WindowDefault)
	o.SessionReplyBytesMax = cmp.Or(o.SessionReplyBytesMax, SessionReplyBytesDefault)
	o.ReplyBytesMax = cmp.Or(o.ReplyBytesMax, max(ReplyBytesDefault, o.SessionReplyBytesMax))
	return o
}

// Validate returns an ErrOptions that names the invalid field, or nil.
func (o Options) Validate() error {
	o = o.WithDefaults()
	for _, field := range []struct {
		name         string
		value, limit int
	}{
		{"SessionsMax", o.SessionsMax, SessionsLimit},
		{"WindowMax", o.WindowMax, WindowLimit},
		{"ReplyBytesMax", o.ReplyBytesMax, ReplyBytesLimit},
		{"SessionReplyBytesMax", o.SessionReplyBytesMax, min(o.ReplyBytesMax, SessionReplyBytesLimit)},
	} {
		if field.value < 1 || field.value > field.limit {
			return fmt.Errorf("%w: %s is %d, not 1 to %d", ErrOptions, field.name, field.value, field.limit)
		}
	}
	return nil
}
