package dirpin

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Display replaces the pinned path in a text with the directory's name. d may be closed, or nil.
func (d *Dir) Display(text string) string {
	if d == nil || !strings.Contains(text, d.path) {
		return text
	}
	parts := strings.Split(text, d.path)
	var shown strings.Builder
	for i, part := range parts[:len(parts)-1] {
		before, _ := utf8.DecodeLastRuneInString(part)
		after, _ := utf8.DecodeRuneInString(parts[i+1])
		if continuesName(before) || continuesName(after) {
			shown.WriteString(part + d.path)
		} else {
			shown.WriteString(part + d.name)
		}
	}
	return shown.String() + parts[len(parts)-1]
}

func continuesName(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_'
}

// Explain is Display for an error, which may be nil. It also applies to the fields of what errors.As finds in the
// result, such as the path of an *fs.PathError. An error that does not mention the directory is returned unchanged.
func (d *Dir) Explain(err error) error {
	if d == nil || err == nil {
		return err
	}
	text := err.Error()
	if shown := d.Display(text); shown != text {
		return &explainedError{cause: err, text: shown, directory: d}
	}
	return err
}

// ExplainResult is Explain for a defer statement.
func (d *Dir) ExplainResult(err *error) { *err = d.Explain(*err) }

type explainedError struct {
	cause     error
	text      string
	directory *Dir
}

func (e *explainedError) Error() string { return e.text }
func (e *explainedError) Unwrap() error { return e.cause }

// As sets target to a copy if the error has the pinned path in a field. Other goroutines may be reading the original.
func (e *explainedError) As(target any) bool {
	if !errors.As(e.cause, target) {
		return false
	}
	found := reflect.ValueOf(target).Elem()
	if found.Kind() != reflect.Pointer || found.Elem().Kind() != reflect.Struct {
		return true
	}
	copied := reflect.New(found.Type().Elem())
	copied.Elem().Set(found.Elem())
	for _, field := range copied.Elem().Fields() {
		if !field.CanSet() {
			continue
		}
		switch value := field.Addr().Interface().(type) {
		case *error:
			e.directory.ExplainResult(value)
		case *string:
			if shown := e.directory.Display(*value); shown != *value {
				*value = shown
				found.Set(copied)
			}
		}
	}
	return true
}

// Logger returns a logger that applies Display and Explain to each record. current may return nil.
func Logger(logger *slog.Logger, current func() *Dir) *slog.Logger {
	return slog.New(handler{logger.Handler(), current})
}

type handler struct {
	slog.Handler
	current func() *Dir
}

// Handle implements slog.Handler.
func (h handler) Handle(ctx context.Context, record slog.Record) error {
	d := h.current()
	shown := slog.NewRecord(record.Time, record.Level, d.Display(record.Message), record.PC)
	for attribute := range record.Attrs {
		switch value := attribute.Value.Any().(type) {
		case string:
			attribute.Value = slog.StringValue(d.Display(value))
		case error:
			attribute.Value = slog.AnyValue(d.Explain(value))
		}
		shown.AddAttrs(attribute)
	}
	return h.Handler.Handle(ctx, shown)
}

// WithAttrs implements slog.Handler.
func (h handler) WithAttrs(attributes []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attributes), h.current}
}

// WithGroup implements slog.Handler.
func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.current}
}
