package main

import (
	"slices"
	"time"

	"github.com/viewline/viewline/bench/internal/release/driver/protocol"
	"github.com/viewline/viewline/internal/hostload"
)

// side is a running cluster of one build, with its driver.
type side interface {
	call(protocol.Request) (protocol.Response, error)
	// cpuTime is the total of the driver and the nodes so far, or 0 if it is not known.
	cpuTime() time.Duration
}

// totals are the sums over the turns of one side.
type totals struct {
	// Timed operations took Elapsed. Completed also counts the others, and is the divisor of CPU and Fsyncs.
	Timed     int           `json:"timed"`
	Elapsed   time.Duration `json:"elapsed_ns"`
	Completed int           `json:"completed"`
	P99       time.Duration `json:"p99_ns"`
	Fsyncs    uint64        `json:"fsyncs"`
	// CPU includes RestCPU, which the side used during Rest, the other side's turns.
	CPU     time.Duration `json:"cpu_ns"`
	RestCPU time.Duration `json:"rest_cpu_ns"`
	Rest    time.Duration `json:"rest_ns"`
}

func (t totals) rate() float64 { return float64(t.Timed) / t.Elapsed.Seconds() }

// measurement is the result of one pair of clusters.
type measurement struct {
	Builds [2]totals `json:"builds"`
	// Stolen is the fraction of the machine's CPU time that its host withheld; nil if it is not known.
	Stolen *float64 `json:"stolen,omitempty"`
}

// stolen returns Stolen, or 0 if it is not known.
func (m measurement) stolen() float64 {
	if m.Stolen == nil {
		return 0
	}
	return *m.Stolen
}

// pair alternates between two sides. The resting side is not suspended, because its leases and election timers would
// expire. Its CPU time is measured instead.
type pair struct {
	sides [2]side
	order [4]int
	// The timed operations of both sides so far, from which the next turns are sized.
	timed   int
	elapsed time.Duration
}

// alternate runs whole blocks of turns, at least one, for about this long on each side.
func (p *pair) alternate(duration time.Duration) (m measurement, err error) {
	before, err := p.status()
	if err != nil {
		return m, err
	}
	var latencies [2][]time.Duration
	began, host := time.Now(), hostload.ReadHost()
	cpu := [2]time.Duration{p.sides[0].cpuTime(), p.sides[1].cpuTime()}
	for more := true; more; more = time.Since(began) < 2*duration {
		var request protocol.Request
		request.LeadIn, request.Timed = turnSize(max(before[0].Callers, before[1].Callers), p.timed, p.elapsed)
		for _, build := range p.order {
			turnLatencies, err := p.runTurn(build, request, &m)
			if err != nil {
				return m, err
			}
			latencies[build] = append(latencies[build], turnLatencies...)
		}
	}
	m.Stolen = hostload.ReadHost().StolenSince(host)
	for build, s := range p.sides {
		m.Builds[build].CPU = s.cpuTime() - cpu[build]
	}
	after, err := p.status()
	for build, sorted := range latencies {
		slices.Sort(sorted)
		m.Builds[build].P99 = sorted[len(sorted)*99/100]
		m.Builds[build].Fsyncs = after[build].Fsyncs - before[build].Fsyncs
	}
	return m, err
}

// runTurn adds a turn of one build to m, and returns its latencies.
func (p *pair) runTurn(build int, request protocol.Request, m *measurement) ([]time.Duration, error) {
	began, restCPU := time.Now(), p.sides[1-build].cpuTime()
	response, err := p.sides[build].call(request)
	if err != nil {
		return nil, err
	}
	active, resting := &m.Builds[build], &m.Builds[1-build]
	resting.Rest += time.Since(began)
	resting.RestCPU += p.sides[1-build].cpuTime() - restCPU
	active.Timed += request.Timed
	active.Elapsed += response.Elapsed
	active.Completed += response.Completed
	p.timed += request.Timed
	p.elapsed += response.Elapsed
	return response.Latencies, nil
}

// status waits until both sides have loaded their keys, and fails unless all replicas respond.
func (p *pair) status() (status [2]protocol.Response, err error) {
	for _, build := range p.order[:2] {
		if status[build], err = p.sides[build].call(protocol.Request{}); err != nil {
			break
		}
	}
	return status, err
}
