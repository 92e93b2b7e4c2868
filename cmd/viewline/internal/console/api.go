package console

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/verify/sim/cluster"
)

const (
	streamsMax = 16
	runsMax    = 4 // of the playground
)

// The values of Session.Source.
const (
	SourceLive       = "live"
	SourceDemo       = "demo"
	SourceReplay     = "replay"
	SourcePlayground = "playground"
)

// Session describes what the console shows.
type Session struct {
	Source  string `json:"source"`
	Title   string `json:"title"`
	Version string `json:"version"` // of the binary; a playground script gives the same result only with the same version
	// Problems are the violations that a replayed seed has found.
	Problems []string `json:"problems,omitempty"`
	// Demo is the current state of the demo. The server sets it.
	Demo *DemoState `json:"demo,omitempty"`
}

// Source is what a Server serves.
type Source struct {
	Session Session
	// Events is required, except in the playground.
	Events Stream
	// Demo is set only for the demo.
	Demo Demo
}

// Demo controls the processes of the demo. It is safe for concurrent use.
type Demo interface {
	State() DemoState
	// Do performs a well-formed action, and returns its fault event.
	Do(ctx context.Context, action DemoAction) (trace.Event, error)
}

// DemoState is the state of the demo's processes and load.
type DemoState struct {
	Nodes []DemoNode `json:"nodes"`
	// Contention is the percentage of transfers that use the same two accounts.
	Contention int `json:"contention"`
}

// DemoNode is a process of the demo, which runs one replica.
type DemoNode struct {
	Group   uint32 `json:"group"`
	Replica uint32 `json:"replica"`
	Name    string `json:"name"`
	Address string `json:"address"`
	State   string `json:"state"` // running, paused or killed
}

// DemoAction is kill, pause, resume or restart, with Group and Replica, or contention, with Contention.
type DemoAction struct {
	Do         string `json:"do"`
	Group      uint32 `json:"group"`
	Replica    uint32 `json:"replica"`
	Contention int    `json:"contention"`
}

// routes returns the API by path. Only the demo and the playground have routes that inject faults.
func (s Source) routes() map[string]route {
	routes := map[string]route{"/api/session": {http.MethodGet, s.serveSession}}
	if s.Session.Source == SourcePlayground {
		routes["/api/play"] = route{http.MethodPost, limit(runsMax, "playground runs", servePlay)}
		routes["/api/lessons"] = route{http.MethodGet, func(w http.ResponseWriter, _ *http.Request) error {
			return writeJSON(w, http.StatusOK, Lessons())
		}}
		return routes
	}
	events := s.Events
	if s.Demo != nil {
		faults := newFaultLog()
		events = faults.mergeInto(events)
		routes["/api/demo"] = route{http.MethodPost, func(w http.ResponseWriter, r *http.Request) error { return s.serveDemo(w, r, faults) }}
	}
	routes["/api/events"] = route{http.MethodGet, limit(streamsMax, "event streams", events.serve)}
	return routes
}

// limit refuses a request while handle is serving most others.
func limit(most int, what string, handle func(http.ResponseWriter, *http.Request) error) func(http.ResponseWriter, *http.Request) error {
	slots := make(chan struct{}, most)
	return func(w http.ResponseWriter, r *http.Request) error {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
			return handle(w, r)
		default:
			return errorf(http.StatusTooManyRequests, "the limit of %d concurrent %s is reached; close another tab, or retry", most, what)
		}
	}
}

func (s Source) serveSession(w http.ResponseWriter, _ *http.Request) error {
	if s.Demo != nil {
		s.Session.Demo = new(s.Demo.State())
	}
	return writeJSON(w, http.StatusOK, s.Session)
}

func servePlay(w http.ResponseWriter, r *http.Request) error {
	var script cluster.Script
	if err := readJSON(w, r, &script); err != nil {
		return err
	}
	playback, err := cluster.RunScript(r.Context(), script)
	if errors.Is(err, cluster.ErrScript) {
		return errorf(http.StatusBadRequest, "%v", err)
	}
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, playback)
}

func (s Source) serveDemo(w http.ResponseWriter, r *http.Request, faults *faultLog) error {
	var action DemoAction
	if err := readJSON(w, r, &action); err != nil {
		return err
	}
	if !slices.Contains([]string{"kill", "pause", "resume", "restart", "contention"}, action.Do) {
		return errorf(http.StatusBadRequest, "unknown action %.20q: must be kill, pause, resume, restart or contention", action.Do)
	}
	if action.Contention < 0 || action.Contention > 100 {
		return errorf(http.StatusBadRequest, "contention is %d: must be from 0 to 100", action.Contention)
	}
	event, err := s.Demo.Do(r.Context(), action)
	if err != nil {
		return errorf(http.StatusConflict, "%v", err)
	}
	faults.add(event)
	return writeJSON(w, http.StatusOK, s.Demo.State())
}
