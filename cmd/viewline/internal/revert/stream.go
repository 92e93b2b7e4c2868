package revert

import (
	"errors"
	"iter"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/sentinel"
)

// stream calls emit for each of its keys, and stops at the first error.
type stream func(emit func(clerk.Object) error) error

// errStop ends a stream early.
var errStop = sentinel.New("revert: no more keys are needed")

func stopIf(enough bool) error {
	if enough {
		return errStop
	}
	return nil
}

func ignoreStop(err error) error {
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// cursor reads a stream on demand. Its user must call stop.
type cursor struct {
	next func() (clerk.Object, bool)
	stop func()
	head clerk.Object // has no OID if it has been taken, and at the end
	err  error
}

func newCursor(s stream) *cursor {
	c := &cursor{}
	c.next, c.stop = iter.Pull(func(yield func(clerk.Object) bool) {
		c.err = s(func(object clerk.Object) error { return stopIf(!yield(object)) })
	})
	return c
}

// peek returns the next key, or "" at the end and after an error.
func (c *cursor) peek() string {
	if c.head.OID == "" {
		c.head, _ = c.next()
	}
	return c.head.OID
}

// take passes a key and returns its value, which is absent unless the key is the next one.
func (c *cursor) take(key string) value {
	if c.peek() != key {
		return value{}
	}
	c.head.OID = ""
	return value{present: true, bytes: c.head.Value, expires: c.head.Expires}
}

// join calls do for each key of two ascending streams. It never takes a stream that has failed for one that lacks a
// key.
func join(old, current stream, do func(change) error) error {
	olds := newCursor(old)
	defer olds.stop()
	currents := newCursor(current)
	defer currents.stop()
	for {
		key := olds.peek()
		if olds.err != nil {
			return olds.err
		}
		if other := currents.peek(); key == "" || (other != "" && other < key) {
			key = other
		}
		if key == "" || currents.err != nil {
			return currents.err
		}
		if err := do(change{key: key, old: olds.take(key), current: currents.take(key)}); err != nil {
			return err
		}
	}
}
