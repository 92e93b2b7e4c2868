package register

import (
	"bytes"
	"context"
	"fmt"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/register/internal/core"
)

// The largest key and value. A key must not be empty.
const (
	KeyBytesMax   = core.KeyBytesMax
	ValueBytesMax = core.ValueBytesMax
)

// Write is a put or delete with its tag. It is immutable, and valid only in the group that prepared it.
type Write struct{ write core.Write }

// Key returns the key that is written.
func (w Write) Key() string { return w.write.Key }

// MarshalBinary encodes the write, with a checksum.
func (w Write) MarshalBinary() ([]byte, error) { return encodeWriteRecord(w.write), nil }

// UnmarshalBinary decodes the result of MarshalBinary. Errors match ErrCorrupt.
func (w *Write) UnmarshalBinary(data []byte) (err error) {
	w.write, err = decodeWriteRecord(data)
	return err
}

// Get returns the value of a key, or ErrNotFound. Like all calls, it waits for a majority until ctx is done.
func (m *Member) Get(ctx context.Context, key string) ([]byte, error) {
	w, err := m.call(ctx, core.Write{Key: key}, func(w core.Write) core.RequestID { return m.core.Get(w.Key) })
	if err != nil {
		return nil, err
	}
	if !w.Present {
		return nil, ErrNotFound
	}
	return bytes.Clone(w.Value), nil
}

// Put is Prepare followed by Store. It returns nil once the write is durable on a majority. After an
// UnknownOutcomeError, retry with Store, not with Put. After any other error, the write had no effect.
func (m *Member) Put(ctx context.Context, key string, value []byte) error {
	w, err := m.Prepare(ctx, key, value)
	if err != nil {
		return err
	}
	return m.Store(ctx, w)
}

// Delete is PrepareDelete followed by Store, with the errors of Put. The key need not exist.
func (m *Member) Delete(ctx context.Context, key string) error {
	w, err := m.PrepareDelete(ctx, key)
	if err != nil {
		return err
	}
	return m.Store(ctx, w)
}

// Prepare chooses the tag for a put, and changes nothing. The write takes effect at one instant between the call of
// Prepare and the first successful Store, so it may be ordered before any write that returns in that interval.
func (m *Member) Prepare(ctx context.Context, key string, value []byte) (Write, error) {
	w, err := m.call(ctx, core.Write{Key: key, Present: true, Value: value}, m.core.Prepare)
	w.Value = bytes.Clone(w.Value) // the core neither sends nor keeps the value before Store
	return Write{w}, err
}

// PrepareDelete is Prepare for a delete.
func (m *Member) PrepareDelete(ctx context.Context, key string) (Write, error) {
	w, err := m.call(ctx, core.Write{Key: key}, m.core.Prepare)
	return Write{w}, err
}

// Store makes a prepared write durable on a majority. It is idempotent: it may be repeated at any member, at any time.
// Every error for a valid Write is an UnknownOutcomeError, because an earlier Store may have taken effect.
func (m *Member) Store(ctx context.Context, w Write) error {
	if w.write.Tag.Counter == 0 {
		return fmt.Errorf("%w: the Write is not from a successful Prepare", ErrInvalid)
	}
	if _, err := m.call(ctx, w.write, m.core.Store); err != nil {
		return &UnknownOutcomeError{Write: w, Cause: err}
	}
	return nil
}

func checkLimits(w core.Write) error {
	switch {
	case w.Key == "":
		return fmt.Errorf("%w: the key is empty", ErrInvalid)
	case len(w.Key) > KeyBytesMax:
		return fmt.Errorf("%w: the key has %d bytes, the limit is %d", replication.ErrTooLarge, len(w.Key), KeyBytesMax)
	case len(w.Value) > ValueBytesMax:
		return fmt.Errorf("%w: the value has %d bytes, the limit is %d", replication.ErrTooLarge, len(w.Value), ValueBytesMax)
	}
	return nil
}
