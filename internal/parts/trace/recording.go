package trace

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/viewline/viewline/internal/base/text/textfile"
)

// The limits of ReadRecording.
const (
	RecordingBytesMax  = 128 << 20
	RecordingEventsMax = 500_000
	lineBytesMax       = 128 << 10
)

// Errors of ReadRecording.
var (
	ErrDamaged  = errors.New("not a valid recording")
	ErrTooLarge = errors.New("the recording is too large")
	// ErrTruncated means that the last event is incomplete, as an interrupted writer leaves it.
	ErrTruncated = errors.New("the recording is truncated")
)

// WriteRecording appends events to a recording, one JSON object on each line, with a single write.
func WriteRecording(w io.Writer, events ...Event) error {
	lines, err := Encode(events)
	if err == nil {
		_, err = w.Write(lines)
	}
	return err
}

// Encode returns events as the lines of a recording.
func Encode(events []Event) ([]byte, error) {
	const typicalBytes = 300
	lines := bytes.NewBuffer(make([]byte, 0, typicalBytes*len(events)))
	encoder := json.NewEncoder(lines)
	encoder.SetEscapeHTML(false)
	for i := range events {
		if err := encoder.Encode(&events[i]); err != nil {
			return nil, err
		}
	}
	return lines.Bytes(), nil
}

// ReadRecording reads a whole recording, in any encoding of package textfile. It ignores empty lines. With ErrTruncated, it also
// returns the complete events. Other errors are ErrDamaged, ErrTooLarge, textfile.ErrEncoding and those of r.
func ReadRecording(r io.Reader) ([]Event, error) {
	return readRecording(r, RecordingBytesMax, RecordingEventsMax)
}

func readRecording(r io.Reader, bytesMax int64, eventsMax int) (events []Event, err error) {
	const advice = "record a shorter time with --for, or less with --group or --kind"
	limited := &io.LimitedReader{R: r, N: bytesMax + 1}
	lines := textfile.NewScanner(limited)
	lines.Buffer(nil, lineBytesMax)
	incomplete := 0 // the number of a line that ends within its event
	number := 1
	for ; lines.Scan() && limited.N > 0; number++ {
		line := bytes.TrimSpace(lines.Bytes())
		switch {
		case len(line) == 0:
			continue
		case incomplete > 0:
			return nil, fmt.Errorf("%w: line %d is incomplete; each line must be one event", ErrDamaged, incomplete)
		case bytes.IndexByte(line, 0) >= 0:
			return nil, fmt.Errorf("%w: %w", ErrDamaged, textfile.CheckLine(number, string(line)))
		}
		e, err := parseEvent(line)
		switch {
		case errors.Is(err, io.ErrUnexpectedEOF):
			incomplete = number
		case err != nil:
			return nil, fmt.Errorf("%w: line %d: %.200s", ErrDamaged, number, err.Error())
		case len(events) == eventsMax:
			return nil, fmt.Errorf("%w: it has more than %d events; %s", ErrTooLarge, eventsMax, advice)
		default:
			events = append(events, e)
		}
	}
	switch err := lines.Err(); {
	case limited.N <= 0:
		return nil, fmt.Errorf("%w: it has more than %d MiB; %s", ErrTooLarge, bytesMax>>20, advice)
	case errors.Is(err, bufio.ErrTooLong):
		return nil, fmt.Errorf("%w: line %d has more than %d KiB", ErrDamaged, number, lineBytesMax>>10)
	case err != nil:
		return nil, err
	case len(events) == 0:
		return nil, fmt.Errorf("%w: it has no events", ErrDamaged)
	case incomplete > 0:
		return events, fmt.Errorf("%w: its last event, on line %d, is incomplete", ErrTruncated, incomplete)
	}
	return events, nil
}

func parseEvent(line []byte) (e Event, err error) {
	decoder := json.NewDecoder(bytes.NewReader(line))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(&e)
	var (
		syntax   *json.SyntaxError
		mismatch *json.UnmarshalTypeError
	)
	switch {
	case line[0] != '{':
		return e, errors.New("it is not a JSON object")
	case errors.As(err, &syntax):
		return e, fmt.Errorf("invalid JSON at byte %d", syntax.Offset)
	case errors.As(err, &mismatch):
		return e, fmt.Errorf("the field %q has an invalid value", mismatch.Field)
	case err != nil:
		return e, err
	case decoder.InputOffset() != int64(len(line)):
		return e, errors.New("text follows the event")
	case !utf8.Valid(line):
		return e, errors.New("it is not UTF-8")
	}
	return e, e.Validate()
}

// Validate returns an error unless the event has a known kind, and only the body of that kind.
func (e *Event) Validate() error {
	bodies := [...]struct {
		kind Kind
		set  bool
	}{
		{KindReplica, e.State != nil},
		{KindMessage, e.Message != nil},
		{KindEntry, e.Entry != nil},
		{KindRequest, e.Request != nil},
		{KindFault, e.Fault != nil},
	}
	known := false
	for _, body := range bodies {
		known = known || body.kind == e.Kind
		if body.set != (body.kind == e.Kind) {
			return fmt.Errorf("the body does not match the kind %.40q", e.Kind)
		}
	}
	switch {
	case !known:
		return fmt.Errorf("unknown kind %.40q", e.Kind)
	case e.Time < 0:
		return errors.New("the time is negative")
	}
	return nil
}
