package sessions

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/replication/sessions/internal/table"
)

// Defaults for fields of Options that are 0.
const (
	SessionsDefault          = table.SessionsDefault
	WindowDefault            = table.WindowDefault
	SessionReplyBytesDefault = table.SessionReplyBytesDefault
	ReplyBytesDefault        = table.ReplyBytesDefault
)

// Options are the bounds of a client-table. They affect the results of requests, so they must be the same on all
// replicas of a group and can never change. Restore refuses a checkpoint with other bounds.
//
// The table takes about 200 bytes for each session, 32 for each number of its window that was ever in use at the same
// time, and the replies.
type Options struct {
	// SessionsMax is the maximum number of sessions, up to 2^20. Registering another evicts the least recently used
	// one.
	SessionsMax int
	// WindowMax is the maximum number of concurrent requests of one session, up to 1,024.
	WindowMax int
	// SessionReplyBytesMax bounds the cached replies of one session, up to 1 GiB, and ReplyBytesMax those of all
	// sessions, up to 1 TiB. Each reply counts 10 extra bytes. The first limit must not exceed the second.
	SessionReplyBytesMax, ReplyBytesMax int

	// Logger logs when the wrapped machine or the backend breaks its contract. nil: nothing is logged.
	Logger *slog.Logger
}

// Validate returns an ErrOptions that names the invalid field, or nil.
func (o Options) Validate() error { return o.table().Validate() }

func (o Options) table() table.Options {
	return table.Options{
		SessionsMax: o.SessionsMax, WindowMax: o.WindowMax, SessionReplyBytesMax: o.SessionReplyBytesMax, ReplyBytesMax: o.ReplyBytesMax,
	}
}

// Defaults for fields of ClientOptions that are 0.
const (
	inFlightDefault   = 32
	backoffMinDefault = 5 * time.Millisecond
	backoffMaxDefault = 500 * time.Millisecond
)

const backoffLimit = time.Hour

// ClientOptions are the options of a Client.
type ClientOptions struct {
	// InFlightMax is how many requests are in flight at once, up to 1,024; more wait. The window of the group's
	// table bounds it too. The default is 32.
	InFlightMax int
	// The backoff after a failed attempt starts at BackoffMin and doubles up to BackoffMax, at most an hour. Jitter
	// shortens each delay by up to half. The defaults are 5 ms and 500 ms.
	BackoffMin, BackoffMax time.Duration
	// Rand is the source of nonces and jitter; it must be safe for concurrent use. nil: math/rand/v2.
	Rand func() uint64
}

// Validate returns an ErrOptions that names the invalid field, or nil.
func (o ClientOptions) Validate() error {
	o = o.withDefaults()
	switch {
	case o.InFlightMax < 1 || o.InFlightMax > table.WindowLimit:
		return fmt.Errorf("%w: InFlightMax is %d, not 1 to %d", ErrOptions, o.InFlightMax, table.WindowLimit)
	case o.BackoffMin < 0:
		return fmt.Errorf("%w: BackoffMin is negative", ErrOptions)
	case o.BackoffMax < o.BackoffMin || o.BackoffMax > backoffLimit:
		return fmt.Errorf("%w: BackoffMax is %v, not BackoffMin %v to %v", ErrOptions, o.BackoffMax, o.BackoffMin, backoffLimit)
	}
	return nil
}

func (o ClientOptions) withDefaults() ClientOptions {
	o.InFlightMax = cmp.Or(o.InFlightMax, inFlightDefault)
	o.BackoffMin = cmp.Or(o.BackoffMin, backoffMinDefault)
	o.BackoffMax = cmp.Or(o.BackoffMax, max(backoffMaxDefault, o.BackoffMin))
	if o.Rand == nil {
		o.Rand = rand.Uint64
	}
	return o
}

// backoff returns the delay after this many earlier consecutive failures.
func (o ClientOptions) backoff(failures int) time.Duration {
	delay := o.BackoffMin
	for ; failures > 0 && delay < o.BackoffMax; failures-- {
		delay = min(2*delay, o.BackoffMax)
	}
	return delay - time.Duration(o.Rand()%uint64(delay/2+1))
}
