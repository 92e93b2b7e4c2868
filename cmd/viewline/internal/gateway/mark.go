package gateway

import (
	"net/http"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// markResponse says that the watched keys have no change in (WaitFor, At].
type markResponse struct {
	At      timestamp `json:"at"`
	WaitFor timestamp `json:"wait_for"`
}

// mark tells a client how far it must read its watch to be current. Another gateway may serve that watch, where
// Clerk.RequestMark would not reach it. So mark finds the last change with a short watch of its own; the client's
// stream delivers that change without being asked.
func (c *call) mark() error {
	request, err := c.parseWatch()
	if err != nil {
		return err
	}
	if request.after == 0 {
		return errorf(codeInvalid, "give the id of the watch's last event as after")
	}
	ctx, cancel := c.withTimeout()
	defer cancel()
	now, err := clerk.DoView(ctx, c.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) { return s.Timestamp(), nil })
	if err != nil {
		return err
	}
	response := markResponse{At: timestamp(now), WaitFor: request.after}
	options := clerk.WatchOptions{KeysOnly: true, Marks: true}
	changes := c.clerk.Watch(callopt.WithWatchEnd(ctx, now), txn.Timestamp(request.after), options, request.ranges...)
	for event, err := range changes {
		if err != nil && ctx.Err() != nil {
			return errorf(codeUnavailable, "a shard has not reported its changes in time: %v", err)
		}
		if err != nil {
			return err
		}
		if event.OID != "" && event.Timestamp <= now {
			response.WaitFor = timestamp(event.Timestamp)
		}
		if event.Mark >= now {
			break
		}
	}
	return c.sendJSON(http.StatusOK, response)
}
