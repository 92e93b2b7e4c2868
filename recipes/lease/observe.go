package lease

import (
	"bytes"
	"context"
	"errors"
	"iter"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// Owner returns the Options.Owner of the holder, or ErrFree.
func (l *Lease) Owner(ctx context.Context) (string, error) {
	value, _, err := l.readValue(ctx)
	if err == nil && value == nil {
		err = ErrFree
	}
	return parseOwner(value), err
}

// Observe yields the current holder's Options.Owner and then every change, until ctx ends. "" means that the lease is
// free. A change is reported within a few round trips. An error ends the sequence; it matches ctx.Err(), or is
// an error of clerk.Clerk.Watch.
func (l *Lease) Observe(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for last := []byte("?"); ; { // no term has this value
			err := l.observe(ctx, func(value []byte) bool {
				if bytes.Equal(value, last) { // a renewal
					return true
				}
				last = value
				return yield(parseOwner(value), nil)
			})
			if errors.Is(err, clerk.ErrSnapshotTooOld) { // the caller fell behind the retained history
				continue
			}
			if err != nil {
				yield("", err)
			}
			return
		}
	}
}

// observe calls notify with the key's current value and after each change, until notify returns false. The value is nil
// if the lease is free.
func (l *Lease) observe(ctx context.Context, notify func(value []byte) bool) error {
	value, at, err := l.readValue(ctx)
	if err != nil || !notify(value) {
		return err
	}
	for event, err := range l.clerk.Watch(ctx, at, clerk.WatchOptions{}, clerk.Key(l.name)) {
		if err != nil || !notify(valueOrNil(event.Value)) {
			return err
		}
	}
	return nil
}

// readValue returns the key's value, or nil if the lease is free, and the timestamp of the read.
func (l *Lease) readValue(ctx context.Context) (value []byte, at txn.Timestamp, err error) {
	err = l.clerk.View(ctx, func(s *clerk.Snapshot) error {
		values, err := s.GetMulti(ctx, l.name)
		if err == nil {
			value, at = valueOrNil(values[0]), s.Timestamp()
		}
		return err
	})
	return value, at, err
}

// valueOrNil returns the bytes of a value. The result is nil only if the key does not exist.
func valueOrNil(value clerk.Value) []byte {
	if !value.Present {
		return nil
	}
	return append([]byte{}, value.Bytes...)
}

// parseOwner extracts the owner from a value made by newValue.
func parseOwner(value []byte) string { return string(value[:max(0, bytes.LastIndexByte(value, ' '))]) }
