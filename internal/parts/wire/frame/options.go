package frame

import (
	"fmt"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/nonnegative"
)

// The defaults of Options.
const (
	ItemsMaxDefault = 4096
	BytesMaxDefault = 64 << 20
)

// Options configure a Writer. The zero value is valid.
type Options[T any] struct {
	// Env runs the writer's goroutine. nil: the machine.
	Env env.Env
	// ItemsMax is the largest number of waiting items. 0 means ItemsMaxDefault.
	ItemsMax int
	// BytesMax is the largest total Size of waiting items. 0 means BytesMaxDefault. Items that are being written do
	// not count, so flush may hold the same amount in addition.
	BytesMax int
	// FlushBytesMax limits the total Size of the items in one call of flush; a larger item is flushed alone. 0 means
	// no limit.
	FlushBytesMax int
	// Size returns an item's size in bytes, at least 0, and must always return the same for the same item. nil: only
	// the number of items is limited.
	Size func(T) int
}

// Validate returns an error for the first invalid field, or nil.
func (o Options[T]) Validate() error {
	if err := nonnegative.Fields(o); err != nil {
		return fmt.Errorf("frame: %w", err)
	}
	return nil
}

// withDefaults sets the missing limits. A negative limit counts as missing, so that a queue is always bounded.
func (o Options[T]) withDefaults() Options[T] {
	if o.ItemsMax <= 0 {
		o.ItemsMax = ItemsMaxDefault
	}
	if o.BytesMax <= 0 {
		o.BytesMax = BytesMaxDefault
	}
	o.Env = env.Or(o.Env)
	if o.Size == nil {
		o.Size = func(T) int { return 0 }
	}
	return o
}
