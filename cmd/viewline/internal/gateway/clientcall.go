package gateway

import (
	"context"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/parts/callopt"
)

const (
	callHeader     = "Viewline-Call"
	callIDBytesMax = 255
)

// clientCall is the client's call that a request belongs to. It may span several requests and gateways, and
// timeoutHeader is the time that it has left.
type clientCall struct {
	id    string
	began time.Time
	// firstRun is set if the call has made a run without a turn, and is about as long as that took.
	firstRun time.Duration
	// poll is how long the client waits for a response, or 0.
	poll time.Duration
	// excludesFunction is set if the call's time does not pass between the requests of a turn.
	excludesFunction bool
}

// parseClientCall returns the call that the request's header describes, or nil if there is no such header. It ignores
// unknown fields, so that later clients can add some.
func (c *call) parseClientCall() (*clientCall, error) {
	values := c.r.Header.Values(callHeader)
	if len(values) == 0 {
		return nil, nil
	}
	parsed, age := &clientCall{}, time.Duration(0)
	fields := map[string]string{}
	for field := range strings.SplitSeq(strings.Join(values, ","), ",") {
		var err error
		name, value, hasValue := strings.Cut(strings.TrimSpace(field), "=")
		if earlier, isRepeated := fields[name]; isRepeated && earlier != value {
			return nil, refusef("%s: the field %.50q is repeated", callHeader, name)
		}
		fields[name] = value
		switch name {
		case "id":
			parsed.id = value
		case "age":
			age, err = time.ParseDuration(value)
		case "poll":
			parsed.poll, err = time.ParseDuration(value)
		case "excludes-function":
			if hasValue {
				return nil, refusef("%s: excludes-function takes no value", callHeader)
			}
			parsed.excludesFunction = true
		}
		if err != nil || age < 0 || parsed.poll < 0 {
			return nil, refusef("%s: %.50q needs a duration that is not negative, such as 500ms", callHeader, field)
		}
	}
	if parsed.id == "" || len(parsed.id) > callIDBytesMax || c.timeout == 0 {
		return nil, refusef("%s needs an id of 1 to %d bytes, and the header %s",
			callHeader, callIDBytesMax, timeoutHeader)
	}
	parsed.began = time.Now().Add(-age)
	return parsed, nil
}

// withAge returns a context in which a transaction has the call's place in the wait queues. The call may be nil.
func (client *clientCall) withAge(ctx context.Context) context.Context {
	if client == nil {
		return ctx
	}
	return callopt.WithSchedule(ctx, callopt.Schedule{Began: client.began})
}
