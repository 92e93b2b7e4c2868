package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

const watchPath = "/v1/watch"

// watchesMax leaves connections for other requests.
const watchesMax = connectionsMax / 2

// change is an element of a change event. Its value is null after a delete, and with keys_only.
type change struct {
	Key     strictjson.Bytes  `json:"key"`
	Value   *strictjson.Bytes `json:"value"`
	Deleted bool              `json:"deleted,omitzero"`
	Expired bool              `json:"expired,omitzero"`
}

type watchRequest struct {
	ranges   []clerk.Range
	after    timestamp
	keysOnly bool
}

func (c *call) parseWatch() (r watchRequest, err error) {
	for _, key := range c.query["key"] {
		if err := validateKey(strictjson.Bytes(key)); err != nil {
			return r, err
		}
		r.ranges = append(r.ranges, clerk.Key(key))
	}
	for _, prefix := range c.query["prefix"] {
		r.ranges = append(r.ranges, clerk.Prefix(prefix))
	}
	if len(r.ranges) == 0 {
		return r, errorf(codeInvalid, "give at least one key or prefix; for all keys, use an empty prefix")
	}
	if c.query.Has("keys_only") {
		if r.keysOnly, err = strconv.ParseBool(c.query.Get("keys_only")); err != nil {
			return r, errorf(codeInvalid, "keys_only must be true or false")
		}
	}
	for _, after := range slices.Concat(c.query["after"], c.r.Header.Values("Last-Event-ID")) { // the header is newer
		if err := r.after.UnmarshalText([]byte(after)); err != nil {
			return r, errorf(codeInvalid, "after or Last-Event-ID: %v", err)
		}
	}
	return r, nil
}

// watch streams server-sent events. The status is sent with the first mark, which confirms that every shard has
// accepted the watch; a client that got 200 for a watch that cannot succeed would reconnect forever.
func (c *call) watch() error {
	request, err := c.parseWatch()
	if err != nil {
		return err
	}
	defer c.watches.Add(-1)
	if c.watches.Add(1) > watchesMax {
		return errorf(codeOverloaded, "the limit of %d watches is reached", watchesMax)
	}
	ctx, cancel := context.WithCancelCause(c.r.Context())
	defer cancel(nil)
	defer context.AfterFunc(c.stopping, func() { cancel(errorf(codeUnavailable, "the gateway is shutting down")) })()
	options := clerk.WatchOptions{KeysOnly: request.keysOnly, Marks: true, StallTimeout: c.options.Timeout}
	stream, started := eventWriter{w: c.w, keysOnly: request.keysOnly}, false
	for event, err := range c.clerk.Watch(ctx, txn.Timestamp(request.after), options, request.ranges...) {
		if err != nil && ctx.Err() != nil {
			err = ctxerr.OwnCause(ctx, c.r.Context())
		}
		if err != nil && !started {
			return err
		}
		c.extendWriteDeadline()
		if !started {
			c.beginStream()
			started = true
		}
		if err != nil {
			body, _ := c.describe(err)
			stream.writeError(body)
			break
		}
		stream.write(event)
		if stream.err == nil && stream.open == 0 {
			stream.err = http.NewResponseController(c.w).Flush()
		}
		if stream.err != nil {
			break
		}
	}
	return nil
}

const eventStreamType = "text/event-stream"

func (c *call) beginStream() {
	c.w.Header().Set("Content-Type", eventStreamType)
	c.w.Header().Set("X-Accel-Buffering", "no") // for nginx
}

// sendErrorEvent sends a transient error of a watch as a stream with one event, if the client may be an EventSource,
// which never reconnects after another status than 200. It reports whether it did.
func (c *call) sendErrorEvent(err error) bool {
	accepted := strings.Contains(strings.Join(c.r.Header["Accept"], ","), eventStreamType)
	if c.r.URL.Path != watchPath || !accepted && c.r.Header.Get("Last-Event-ID") == "" {
		return false
	}
	if body, _ := classify(err); body.Code != codeUnavailable && body.Code != codeOverloaded {
		return false
	}
	request, invalid := c.parseWatch()
	if invalid != nil {
		return false
	}
	c.extendWriteDeadline()
	c.beginStream()
	stream := eventWriter{w: c.w}
	if request.after != 0 { // an event without an id, as the first of a stream, would reset the client's position
		stream.printf("id: %d\n", uint64(request.after))
	}
	body, _ := c.describe(err)
	stream.writeError(body)
	return true
}

// eventWriter groups the changes of each timestamp into one server-sent event, whose id is that timestamp. It does not
// buffer them: a client discards an incomplete event, and resumes after the previous one.
type eventWriter struct {
	w        io.Writer
	keysOnly bool
	open     txn.Timestamp // of the incomplete event, or 0
	err      error         // of the first failed write
}

func (w *eventWriter) printf(format string, arguments ...any) {
	if w.err == nil {
		_, w.err = fmt.Fprintf(w.w, format, arguments...)
	}
}

func (w *eventWriter) printJSON(format string, value any) {
	encoded, err := json.Marshal(value)
	w.err = cmp.Or(w.err, err)
	w.printf(format, encoded)
}

func (w *eventWriter) write(event clerk.Event) {
	if event.OID != "" {
		if event.Timestamp == w.open {
			w.printf(",")
		} else {
			w.end()
			w.open = event.Timestamp
			w.printf("event: change\ndata: {\"at\":\"%d\",\"changes\":[", uint64(w.open))
		}
		w.printJSON("%s", change{strictjson.Bytes(event.OID), optionalBytes(event.Bytes, event.Present && !w.keysOnly), !event.Present, event.Expired})
	}
	if event.Mark < w.open {
		return
	}
	w.end()
	if event.OID == "" {
		w.printf("event: progress\ndata: {\"at\":\"%d\"}\nid: %[1]d\n\n", uint64(event.Mark))
	}
}

func (w *eventWriter) end() {
	if w.open != 0 {
		w.printf("]}\nid: %d\n\n", uint64(w.open))
		w.open = 0
	}
}

// writeError reports why the stream ends, unless that would complete a partial change event.
func (w *eventWriter) writeError(body apiError) {
	if w.open == 0 {
		w.printJSON("event: error\ndata: %s\n\n", body)
	}
}
