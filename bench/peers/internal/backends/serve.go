package backends

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/viewline/viewline/replication"
)

// ErrParent means that the parent process has exited.
var ErrParent = errors.New("backends: the parent process has exited")

// serve runs a replica's process until a request tells it to exit. At the end of the input it returns ErrParent
// immediately, even with a request in progress; the caller should then exit.
func serve(in io.Reader, out io.Writer, known []backend) error {
	requests, ended := make(chan request), make(chan error, 1)
	defer close(requests)
	s := &server{known: known, out: json.NewEncoder(out), leads: newLeadership()}
	go func() { ended <- s.handleAll(requests) }()
	decoder := json.NewDecoder(in)
	for {
		var req request
		if err := decoder.Decode(&req); err != nil {
			return fmt.Errorf("%w: %w", ErrParent, err)
		}
		select {
		case requests <- req:
		case err := <-ended:
			return err
		}
		if req.Verb == verbEnd {
			return <-ended
		}
	}
}

// server is one replica's process.
type server struct {
	known []backend
	mu    sync.Mutex // guards out
	out   *json.Encoder

	audit   *audit
	filter  frameFilter
	replica *replica
	leads   *leadership
	load    *load
	// earlier are the outcomes of previous loads.
	earlier Outcomes
}

// handleAll handles requests in order, until verbEnd or a failed write.
func (s *server) handleAll(requests <-chan request) error {
	for req := range requests {
		body, err := s.handle(req)
		resp := response{Number: req.Number}
		if err == nil {
			resp.Body, err = json.Marshal(body)
		}
		if err != nil {
			resp.Error = err.Error()
		}
		if failed := s.send(resp); failed != nil || req.Verb == verbEnd {
			return errors.Join(failed, err)
		}
	}
	return nil
}

func (s *server) send(what response) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.out.Encode(what)
}

// committed notifies the parent of the first acknowledged operation in a view. A failed write is ignored: the parent
// has then exited.
func (s *server) committed(view replication.ViewNumber) { _ = s.send(response{Committed: view}) }

func (s *server) handle(req request) (any, error) {
	switch req.Verb {
	case verbListen:
		return dispatch(req, s.listen)
	case verbOpen:
		return dispatch(req, s.open)
	case verbLoad:
		return dispatch(req, s.startLoad)
	case verbMeter:
		return s.meter()
	case verbLap:
		return s.lap(), nil
	case verbStopLoad:
		return s.stopLoad(), nil
	case verbTrace:
		return s.trace(), nil
	case verbFilter:
		return dispatch(req, s.filter.set)
	case verbElectionStart:
		return s.filter.electionStart.Load(), nil
	case verbEnd:
		return nil, s.end()
	default:
		return nil, fmt.Errorf("backends: unknown request %q", req.Verb)
	}
}

// dispatch decodes a request's body and passes it to a handler.
func dispatch[T, R any](req request, do func(T) (R, error)) (any, error) {
	var body T
	if err := json.Unmarshal(req.Body, &body); err != nil {
		return nil, fmt.Errorf("backends: %s: %w", req.Verb, err)
	}
	return do(body)
}

func (s *server) listen(r listenRequest) (address string, err error) {
	if r.Audit {
		// If the kernel cannot trace fsyncs, the backend's counters are used, and trace.Audited is false.
		if s.audit, err = startAudit(); err != nil && !errors.Is(err, errNoAudit) {
			return "", err
		}
	}
	if s.replica, err = newReplica(); err != nil {
		return "", err
	}
	return s.replica.address(), nil
}

func (s *server) open(r openRequest) (none any, err error) {
	if s.replica == nil {
		return nil, errors.New("backends: open before listen")
	}
	chosen, ok := find(s.known, r.Backend)
	if !ok {
		return nil, fmt.Errorf("backends: unknown backend %q; the choices are %s", r.Backend, namesOf(s.known))
	}
	if err := s.replica.open(chosen, r, &s.filter); err != nil {
		return nil, err
	}
	go s.leads.follow(s.replica.replicator.Events())
	return nil, nil
}

func (s *server) startLoad(r loadRequest) (none any, err error) {
	if s.replica == nil || s.replica.replicator == nil {
		return nil, errors.New("backends: load before open")
	}
	s.earlier, s.load = s.stopLoad(), nil
	s.load = startLoad(r, s.replica.replicator, s.leads, s.committed)
	return nil, nil
}

func (s *server) meter() (m Meter, err error) {
	if s.replica == nil || s.replica.replicator == nil {
		return Meter{}, errors.New("backends: meter before open")
	}
	if m, err = s.replica.meter(); err != nil {
		return Meter{}, err
	}
	m.Outcomes = s.outcomes()
	return m, nil
}

// lap ends a lap of the current load, if there is one.
func (s *server) lap() (l Lap) {
	if s.load != nil {
		l = s.load.lap()
	}
	return l
}

// stopLoad stops the load, if there is one.
func (s *server) stopLoad() Outcomes {
	if s.load != nil {
		s.load.stop()
	}
	return s.outcomes()
}

// outcomes sums the outcomes of all loads.
func (s *server) outcomes() Outcomes {
	if s.load == nil {
		return s.earlier
	}
	return s.earlier.plus(s.load.outcomes())
}

func (s *server) trace() trace {
	t := trace{Audited: s.audit != nil, Fsyncs: s.audit.all()}
	if s.load != nil {
		t.Spans = s.load.spans()
	}
	return t
}

func (s *server) end() error {
	s.stopLoad()
	if s.replica == nil {
		return nil
	}
	return s.replica.close()
}
