package revert

import (
	"cmp"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/viewline/viewline/clerk"
)

// stream calls emit for each of its keys, and stops at the first error.
type stream func(emit func(clerk.Object) error) error

// errStop ends a stream early.
var errStop = errors.New("revert: no more keys are needed")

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

// A batch of readAhead ends at either limit.
const (
	aheadKeysMax  = 1000
	aheadBytesMax = 1 << 20
)

// readAhead runs a stream in a goroutine of its own, a batch ahead of emit. The stream must not reuse its values.
func readAhead(s stream) stream {
	return func(emit func(clerk.Object) error) error {
		batches := make(chan []clerk.Object)
		stopped := make(chan struct{})
		var failure error
		var reading sync.WaitGroup
		defer reading.Wait()
		defer close(stopped)
		reading.Go(func() {
			defer close(batches)
			failure = sendBatches(s, batches, stopped)
		})
		for batch := range batches {
			for _, object := range batch {
				if err := emit(object); err != nil {
					return err
				}
			}
		}
		return failure
	}
}

// sendBatches sends the keys of a stream until it ends or fails, or until stopped is closed.
func sendBatches(s stream, to chan<- []clerk.Object, stopped <-chan struct{}) error {
	var batch []clerk.Object
	size := 0
	send := func() error {
		select {
		case to <- batch:
			batch, size = make([]clerk.Object, 0, len(batch)), 0
			return nil
		case <-stopped:
			return errStop
		}
	}
	err := s(func(object clerk.Object) error {
		batch = append(batch, object)
		size += len(object.OID) + len(object.Value)
		if len(batch) < aheadKeysMax && size < aheadBytesMax {
			return nil
		}
		return send()
	})
	return cmp.Or(err, send())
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

// take passes a key and returns its state, which is absent unless the key is the next one.
func (c *cursor) take(key string) observation {
	if c.peek() != key {
		return observation{}
	}
	c.head.OID = ""
	return observation{valueOf(key, c.head.Value, c.head.Expires), c.head.Version}
}

// merge calls do for each key of some ascending streams, with its state in each. It never takes a stream that has
// failed for one that lacks a key.
func merge(streams []stream, do func(key string, found []observation) error) error {
	cursors := make([]*cursor, len(streams))
	for i, s := range streams {
		cursors[i] = newCursor(s)
		defer cursors[i].stop()
	}
	found := make([]observation, len(streams))
	for {
		key := ""
		for _, c := range cursors {
			if next := c.peek(); key == "" || (next != "" && next < key) {
				key = next
			}
			if c.err != nil {
				return c.err
			}
		}
		if key == "" {
			return nil
		}
		for i, c := range cursors {
			found[i] = c.take(key)
		}
		if err := do(key, found); err != nil {
			return err
		}
	}
}

// join is merge for an old and a current state.
func join(old, current stream, do func(change) error) error {
	return merge([]stream{old, current}, func(key string, found []observation) error {
		return do(change{key: key, old: found[0].value, current: found[1].value})
	})
}

// union returns the keys of all streams, each from the first stream that has it.
func union(streams ...stream) stream {
	return func(emit func(clerk.Object) error) error {
		return merge(streams, func(key string, found []observation) error {
			first := found[slices.IndexFunc(found, func(o observation) bool { return o.present })]
			return emit(clerk.Object{OID: key, Value: first.bytes, Expires: first.expires})
		})
	}
}
