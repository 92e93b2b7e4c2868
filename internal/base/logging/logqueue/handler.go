package logqueue

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
)

// Wrap returns a logger that never blocks, and its queue. A logger that already has a queue is returned unchanged, and
// nil discards everything.
func Wrap(logger *slog.Logger) (*slog.Logger, *Queue) {
	if logger == nil {
		return slog.New(slog.DiscardHandler), new(Queue)
	}
	if queued, ok := logger.Handler().(handler); ok {
		return logger, queued.queue
	}
	queue := new(Queue)
	return queue.Logger(logger.Handler()), queue
}

// Logger returns a logger whose records pass through the queue. The output also gets a warning after each gap.
func (q *Queue) Logger(output slog.Handler) *slog.Logger {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reporter = output
	return slog.New(handler{output, q})
}

type keepKey struct{}

// Keep returns a context whose records are never dropped. To bound the queue, the caller must check Queue.Full before
// it starts the work that it will record.
func Keep(ctx context.Context) context.Context { return context.WithValue(ctx, keepKey{}, true) }

// handler queues the records for another handler.
type handler struct {
	slog.Handler
	queue *Queue
}

// Handle implements slog.Handler.
func (h handler) Handle(ctx context.Context, record slog.Record) error {
	copied, bytes := slog.NewRecord(record.Time, record.Level, record.Message, record.PC), entryBytes+len(record.Message)
	for attribute := range record.Attrs {
		value, size := snapshot(attribute.Value)
		copied.AddAttrs(slog.Attr{Key: attribute.Key, Value: value})
		bytes += size
	}
	detached := context.WithoutCancel(ctx)
	write := func() { _ = h.Handler.Handle(detached, copied) }
	h.queue.put(entry{write: write, bytes: bytes, keep: ctx.Value(keepKey{}) != nil})
	return nil
}

// WithAttrs implements slog.Handler.
func (h handler) WithAttrs(attributes []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attributes), h.queue}
}

// WithGroup implements slog.Handler.
func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.queue}
}

// snapshot returns a value that stays the same when the caller changes its data, and its approximate size.
func snapshot(value slog.Value) (_ slog.Value, bytes int) {
	switch value = value.Resolve(); value.Kind() {
	case slog.KindGroup:
		var members []slog.Attr
		for _, member := range value.Group() {
			copied, size := snapshot(member.Value)
			members, bytes = append(members, slog.Attr{Key: member.Key, Value: copied}), bytes+size
		}
		return slog.GroupValue(members...), bytes
	case slog.KindAny:
		text := fmt.Sprintf("%+v", value.Any())
		if _, immutable := value.Any().(error); immutable || value.Any() == nil {
			return value, len(text)
		}
		if copied, ok := clone(reflect.ValueOf(value.Any())); ok {
			return slog.AnyValue(copied.Interface()), len(text)
		}
		return slog.StringValue(text), len(text)
	case slog.KindString:
		return value, len(value.String())
	default:
		return value, 0
	}
}

// clone copies a value without references, or a slice of such values. It keeps the type, which a JSON handler needs.
func clone(value reflect.Value) (_ reflect.Value, ok bool) {
	if value.Kind() != reflect.Slice || !isPlain(value.Type().Elem()) {
		return value, isPlain(value.Type())
	}
	if value.IsNil() {
		return value, true
	}
	return reflect.AppendSlice(reflect.MakeSlice(value.Type(), 0, value.Len()), value), true
}

// isPlain reports whether the values of a type refer to no mutable memory.
func isPlain(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Array:
		return isPlain(t.Elem())
	case reflect.Struct:
		for field := range t.Fields() {
			if !isPlain(field.Type) {
				return false
			}
		}
		return true
	case reflect.Pointer, reflect.UnsafePointer, reflect.Slice, reflect.Map, reflect.Interface,
		reflect.Chan, reflect.Func:
		return false
	default:
		return true
	}
}
