package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The limits of a Script.
const (
	ScriptActionsMax = 500
	ScriptTimeMax    = 2 * time.Minute // of virtual time
	playEventsMax    = 100_000
	playStepsMax     = 2_000_000
)

const (
	// playLatency is the delay of every message. It is long, so that a user sees messages in flight.
	playLatency = 10 * time.Millisecond
	playFsync   = 2 * time.Millisecond
	// playLag reaches back before timestamp 0, so the shards log no thresholds and horizons between the user's operations.
	playLag = 100 * 365 * 24 * time.Hour
	// playSlice is the virtual time between two checks of the context.
	playSlice = time.Second
)

// ErrScript means that a Script is invalid or exceeds a limit.
var ErrScript = errors.New("invalid playground script")

// Script is the input of RunScript. All its times are microseconds of virtual time.
type Script struct {
	// Shards is 1, 2 or 3; default 2. The keys x, y and z are on shards 1, 2 and 3, if the cluster has them: y and z
	// are the range splits.
	Shards int `json:"shards,omitempty"`
	// Replicas is the size of each shard: 1, 3 or 5; default 3. The coordinator has one replica.
	Replicas int `json:"replicas,omitempty"`
	// Actions are in order of time, and none is later than Until.
	Actions []Action `json:"actions"`
	Until   int64    `json:"until"`
}

// Playback is the result of RunScript: the events up to Script.Until, and the state at that time.
type Playback struct {
	Until int64 `json:"until"`
	// Events is a prefix of the events of every script that only adds actions at or after Until.
	Events []trace.Event `json:"events"`
	// Messages are the replication messages that are held or in flight, and the most recent others, in order of id.
	Messages []PlayMessage `json:"messages"`
	Faults   []ActiveFault `json:"faults"`
	Clerks   []PlayClerk   `json:"clerks"`
	Check    HistoryCheck  `json:"check"`
	// Problems are the failures of the simulated code, such as a panic.
	Problems []string `json:"problems"`
}

// playground is a cluster without random faults and calls. A Script drives it.
type playground struct {
	*cluster
	events  []trace.Event
	network playNetwork
	faults  []activeFault
	clerks  []*scriptedClerk
}

// RunScript runs a script on a new cluster, for the console's playground. The result depends only on the script. The error
// is an ErrScript or that of ctx.
func RunScript(ctx context.Context, script Script) (*Playback, error) {
	script.Shards, script.Replicas = cmp.Or(script.Shards, 2), cmp.Or(script.Replicas, 3)
	if err := script.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrScript, err)
	}
	p := newPlayground(&script)
	defer p.world.Close()
	// Actions run between steps of the simulation, and are not scheduled ahead, so they cannot affect earlier events.
	for i, action := range script.Actions {
		if err := p.advance(ctx, action.At); err != nil {
			return nil, err
		}
		if len(p.problems) > 0 {
			break
		}
		if err := p.apply(action); err != nil {
			return nil, fmt.Errorf("%w: action %d (%.20s): %w", ErrScript, i+1, action.Do, err)
		}
	}
	if err := p.advance(ctx, script.Until); err != nil {
		return nil, err
	}
	return p.playback(), nil
}

func (s *Script) validate() error {
	switch {
	case s.Shards < 1 || s.Shards > 3:
		return fmt.Errorf("%d shards: must be 1, 2 or 3", s.Shards)
	case s.Replicas != 1 && s.Replicas != 3 && s.Replicas != 5:
		return fmt.Errorf("%d replicas: must be 1, 3 or 5", s.Replicas)
	case len(s.Actions) > ScriptActionsMax:
		return fmt.Errorf("%d actions exceed the limit of %d", len(s.Actions), ScriptActionsMax)
	case s.Until < 0 || s.Until > ScriptTimeMax.Microseconds():
		return fmt.Errorf("until is %d microseconds: must be from 0 to the limit of %v", s.Until, ScriptTimeMax)
	}
	earliest := int64(0)
	for i, action := range s.Actions {
		if action.At < earliest || action.At > s.Until {
			return fmt.Errorf("action %d is at %d microseconds: must be from %d to %d", i+1, action.At, earliest, s.Until)
		}
		earliest = action.At
	}
	return nil
}

func newPlayground(script *Script) *playground {
	params := Params{
		Shards: script.Shards, Objects: script.Shards, Replicas: [4]int{1, script.Replicas, script.Replicas, script.Replicas},
		Network:         virtual.Network{LatencyMin: playLatency, LatencyMax: playLatency},
		CheckpointEvery: 1 << 20, Threshold: playLag, Versions: playLag, Records: playLag,
	}
	const seed = 1
	options := virtual.Options{Seed: seed, Network: params.Network, Codec: wire.BytesCodec{}, StepsMax: playStepsMax}
	p := &playground{cluster: newCluster(seed, params, options)}
	p.network.playground, p.gate = p, &p.network
	p.params.sink = &eventSink{deliver: p.record}
	p.build()
	// No process has run yet, so the layout can still change.
	p.plan.Splits = []string{"y", "z"}[:script.Shards-1]
	if script.Shards > 1 {
		for slot := range p.layout.Slots { // range i has slot i
			p.layout.Slots[slot] = uint32(min(slot+1, script.Shards))
		}
		p.layout.Technique, p.layout.Placement = pb.Technique_TECHNIQUE_NAMES, wire.Placement(&p.plan)
	}
	for _, g := range p.groups {
		for _, n := range g.nodes {
			n.diskMin, n.diskMax = playFsync, playFsync
		}
	}
	for _, name := range []string{"A", "B"} {
		k := &scriptedClerk{playground: p, name: name, machine: p.machine("clerk " + name)}
		p.clerks = append(p.clerks, k)
		k.start()
	}
	return p
}

// advance runs the simulation up to and including a time, or until the simulated code fails.
func (p *playground) advance(ctx context.Context, until int64) error {
	for len(p.problems) == 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		left := time.Duration(until)*time.Microsecond - p.world.Now()
		switch err := p.world.Run(min(left, playSlice)); {
		case errors.Is(err, virtual.ErrStuck):
			return fmt.Errorf("%w: it exceeds the limit of %d steps after %v", ErrScript, playStepsMax, p.world.Now())
		case len(p.events) > playEventsMax:
			return fmt.Errorf("%w: it exceeds the limit of %d events after %v", ErrScript, playEventsMax, p.world.Now())
		case err != nil:
			p.problem("%v", err)
		case left <= playSlice:
			return nil
		}
	}
	return nil
}

// record keeps an event of a replica, with the playground's names for machines. Actions record their own faults.
func (p *playground) record(e trace.Event) {
	if e.Kind == trace.KindFault {
		return
	}
	e.Node = replicaName(e.Group, e.Replica)
	if e.Request != nil {
		for _, g := range p.groups {
			for _, n := range g.nodes {
				if strings.HasSuffix(e.Request.Caller, n.machine.Name()) {
					e.Request.Caller = replicaName(g.id, n.id)
				}
			}
		}
	}
	p.events = append(p.events, e)
}

func (p *playground) micros() int64 { return p.world.Now().Microseconds() }

func (p *playground) playback() *Playback {
	result := &Playback{
		Until: p.micros(), Events: append([]trace.Event{}, p.events...), Messages: p.network.list(), Faults: []ActiveFault{},
		Check: p.checkCommits(), Problems: append([]string{}, p.problems...),
	}
	for _, f := range p.faults {
		result.Faults = append(result.Faults, f.ActiveFault)
	}
	for _, k := range p.clerks {
		result.Clerks = append(result.Clerks, k.describe())
	}
	return result
}

func replicaName(group, replica uint32) string {
	return fmt.Sprintf("%s, replica %d", groupname.Label(group), replica)
}
