package cluster

import (
	"io"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
)

// Record is Run that writes every event of the replicas, and the injected faults, to w as a recording (docs/internals/FORMATS.md). The report
// is the same as that of Run. The error is the first one of w.
func Record(seed uint64, params Params, w io.Writer) (report Report, err error) {
	params.sink = &eventSink{deliver: func(e trace.Event) {
		if err == nil {
			err = trace.WriteRecording(w, e)
		}
	}}
	report = Run(seed, params, nil)
	return report, err
}

// eventSink receives the events of one run, in the order of virtual time. Tracing schedules nothing and draws no random number, so
// it does not change the run.
type eventSink struct {
	deliver func(trace.Event)
	// resumes are the ends of the current pauses, by time. Each is delivered before the first later event.
	resumes []trace.Event
}

func (s *eventSink) emit(e trace.Event) {
	for len(s.resumes) > 0 && s.resumes[0].Time <= e.Time {
		s.deliver(s.resumes[0])
		s.resumes = s.resumes[1:]
	}
	s.deliver(e)
}

// startProbe gives a node's new process its probe.
func (n *node) startProbe(p *virtual.Process) {
	c := n.cluster
	if c.params.sink == nil {
		return
	}
	if n.probe != nil && n.host == nil {
		c.traceFault(n.machine, "restart", "restarts")
	}
	n.probe = trace.NewSimulatedTap(n.machine.Name(), c.world.Now, func(e trace.Event) {
		if n.machine.Process() == p { // the deferred calls of a killed process still run
			c.params.sink.emit(e)
		}
	}).Probe(n.group.id, n.id)
}

// faultEvent describes a fault of a machine. what continues a sentence that starts with the machine's name.
func (c *cluster) faultEvent(m *virtual.Machine, kind, what string) trace.Event {
	e := trace.Event{
		Kind: trace.KindFault, Time: c.world.Now().Microseconds(), Node: m.Name(), Fault: &trace.Fault{Type: kind, Text: m.Name() + " " + what + "."},
	}
	for _, g := range c.groups {
		if at := slices.IndexFunc(g.nodes, func(n *node) bool { return n.machine == m }); at >= 0 {
			e.Group, e.Replica = g.id, g.nodes[at].id
		}
	}
	return e
}

// traceFault reports a fault, if the run is traced.
func (c *cluster) traceFault(m *virtual.Machine, kind, what string) {
	if c.params.sink != nil {
		c.params.sink.emit(c.faultEvent(m, kind, what))
	}
}

// crash kills a machine's process, if it has one.
func (c *cluster) crash(m *virtual.Machine) {
	if m.Process() != nil {
		c.traceFault(m, "crash", "crashes")
	}
	m.Crash()
}

// freeze pauses a machine.
func (c *cluster) freeze(m *virtual.Machine, duration time.Duration) {
	m.Freeze(duration)
	s := c.params.sink
	if s == nil {
		return
	}
	c.traceFault(m, "pause", "pauses for "+duration.Round(time.Millisecond).String())
	resume := c.faultEvent(m, "resume", "resumes")
	resume.Time += duration.Microseconds()
	if at := slices.IndexFunc(s.resumes, func(e trace.Event) bool { return e.Node == m.Name() }); at >= 0 {
		resume.Time = max(resume.Time, s.resumes[at].Time)
		s.resumes = slices.Delete(s.resumes, at, at+1)
	}
	s.resumes = append(s.resumes, resume)
	slices.SortStableFunc(s.resumes, func(a, b trace.Event) int { return int(a.Time - b.Time) })
	c.healers = append(c.healers, func() { // healing ends all pauses
		for i := range s.resumes {
			s.resumes[i].Time = min(s.resumes[i].Time, c.world.Now().Microseconds())
		}
	})
}

func describeCut(in, out bool) string {
	switch {
	case in && out:
		return "is cut off from all other machines"
	case in:
		return "can send, but receives nothing"
	default:
		return "can receive, but what it sends is lost"
	}
}
