package plan

import "github.com/viewline/viewline/internal/parts/roster"

const (
	// suspectMillis is the silence after which a node is first suspect. Each wrong suspicion adds as much for that node, so
	// a node whose delays are bounded is eventually never suspected.
	suspectMillis = 3000
	// tickMillisMax limits the time that one Tick adds to the detector's clock.
	tickMillisMax = 2000
	// stoppingMillis is how long a process that was told to stop counts as suspect although it sends heartbeats.
	stoppingMillis = 15_000
)

// Health is what the failure detector believes about a node.
type Health uint8

// The values of Health.
const (
	// Unknown means that the node has sent no heartbeat in this term, and its timeout has not expired.
	Unknown Health = iota
	Up
	// Suspect nodes get no new replicas, and keep those that they have.
	Suspect
	// Dead nodes have their replicas replaced.
	Dead
)

// String returns the name of the value, in lower case.
func (h Health) String() string { return [...]string{"unknown", "up", "suspect", "dead"}[h] }

// Event is a change of a node's health.
type Event struct {
	Node     roster.Node
	From, To Health
}

// Planner is the failure detector and the planner of one term. It must be used by one goroutine at a time.
type Planner struct {
	// now is the detector's clock, which starts at 0 with the term, so that an outage of the whole cluster is not silence.
	// unixMillis is for holds. Both advance only in Tick.
	now, unixMillis uint64
	nodes           map[roster.NodeID]*observation
	// pinnedUntil is, for each group, the time before which its primary does not move for load again.
	pinnedUntil map[uint32]uint64
	pairing     pairing
	// waited has the time spent in each wait that has not ended, and views what is known of each group's primary.
	waited map[wait]uint64
	views  map[uint32]view
}

// observation is the soft state of a node. Times are those of Planner.now.
type observation struct {
	report *Report // nil before the first heartbeat
	// heardAt is the time of its last heartbeat, and vouchedAt the last time at which a group's primary had heard it.
	heardAt, vouchedAt, timeout uint64
	stoppingUntil               uint64
	// calmAt is the last time at which it was not overloaded.
	calmAt uint64
	// rivals has the time of the first heartbeat of each process that has claimed its identity at another address.
	rivals map[uint64]uint64
	// announced is the health in the last Event.
	announced Health
}

// New returns the Planner of a new term.
func New() *Planner {
	return &Planner{nodes: map[roster.NodeID]*observation{}, pinnedUntil: map[uint32]uint64{}, views: map[uint32]view{}}
}

func (p *Planner) observation(id roster.NodeID) *observation {
	if p.nodes[id] == nil {
		p.nodes[id] = &observation{heardAt: p.now, calmAt: p.now, timeout: suspectMillis}
	}
	return p.nodes[id]
}

// observe stores the heartbeat of a registered node, unless a later one has arrived.
func (p *Planner) observe(r *roster.Roster, report *Report) {
	o := p.observation(report.Node)
	switch {
	case o.report == nil || o.report.Process != report.Process:
		o.stoppingUntil = 0
	case report.Sequence <= o.report.Sequence:
		return
	case p.now-o.heardAt > o.timeout: // rule: TimeoutGrows
		o.timeout += suspectMillis
	}
	o.report, o.heardAt = report, p.now
	for _, replica := range report.Replicas {
		if replica.Report == nil {
			continue
		}
		for _, member := range replica.Report.Members {
			a, assigned := r.Assignment(replica.Group, member.Replica)
			if assigned && member.Heard { // rule: HeardIsAlive
				p.observation(a.Node).vouchedAt = p.now
			}
		}
	}
}

// health returns the health of a node.
func (p *Planner) health(node roster.Node, policy roster.Policy) Health {
	o := p.nodes[node.ID]
	switch {
	case !node.HasAddress():
		return Dead
	case node.Dead && (o == nil || o.report == nil && o.vouchedAt == 0) && p.unixMillis >= node.HeldUntilMillis:
		return Dead // repairing the coordinator begins a new term, which must not delay the other repairs
	case o == nil, o.report == nil && p.now-o.heardAt <= o.timeout:
		return Unknown
	case p.now-o.heardAt <= o.timeout && p.now >= o.stoppingUntil:
		return Up
	case p.now-max(o.heardAt, o.vouchedAt) <= o.timeout+policy.DeadAfterMillis:
		return Suspect
	case p.unixMillis < node.HeldUntilMillis: // rule: HeldIsAlive
		return Suspect
	default:
		return Dead
	}
}

// isCutOff reports whether a node sends no heartbeats, but the primaries of its groups have heard it since then.
func (p *Planner) isCutOff(node roster.NodeID) bool {
	o := p.nodes[node]
	return o != nil && o.vouchedAt > o.heardAt+o.timeout && p.now-o.vouchedAt <= o.timeout
}

// Tick advances the clock by the monotonic time since the last call, and returns the next plan and the changes of health.
// It should be called at least once a second.
func (p *Planner) Tick(c Cluster, elapsedMillis, unixMillis uint64) (*Plan, []Event) {
	if elapsedMillis > tickMillisMax { // rule: PauseIsNotSilence
		elapsedMillis = tickMillisMax
	}
	p.now, p.unixMillis = p.now+elapsedMillis, unixMillis
	var events []Event
	r := p.survey(c)
	r.noteViews()
	r.holdPair()
	mean := r.meanLoad()
	for _, h := range r.hosts {
		if h.Removed {
			continue
		}
		o := p.observation(h.ID)
		if h.health != o.announced {
			events = append(events, Event{Node: h.Node, From: o.announced, To: h.health})
			o.announced = h.health
		}
		if !overloaded(h.weight, mean) {
			o.calmAt = p.now
		}
	}
	plan := r.next()
	r.advanceWaits(elapsedMillis)
	return plan, events
}
