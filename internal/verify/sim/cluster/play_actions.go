package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

// Action is one input of the playground's user. Do selects the other fields:
//
//	command                         Clerk, Command
//	kill, restart                   Clerk
//	hold, release                   Clerk, Group: the clerk's requests to that group
//	hold, release                   Group, and optionally From, To and Type: the replication messages that match
//	hold, deliver, drop, duplicate  Message: one that is held or in flight
//	crash, restart                  Group, Replica; restart also LoseLog
//	pause, resume                   Group, Replica
//	isolate, heal                   Group, Replica: its links to all replicas and clerks
//	cut, heal                       Group, From, To: both directions
//	heal_all                        ends every active fault, and delivers the held messages
type Action struct {
	At int64  `json:"at"`
	Do string `json:"do"`
	// Clerk is A or B. Command is begin, get KEY, put KEY VALUE, delete KEY, commit or abort, as in `viewline shell`.
	// It may also be increment KEY WRITERS [occ]: concurrent transactions that each add 1, with occ outside the queues.
	Clerk   string `json:"clerk,omitempty"`
	Command string `json:"command,omitempty"`
	Group   uint32 `json:"group,omitempty"` // 0: the coordinator
	Replica uint32 `json:"replica,omitempty"`
	From    uint32 `json:"from,omitempty"`
	To      uint32 `json:"to,omitempty"`
	Type    string `json:"type,omitempty"`    // such as PREPARE
	Message int    `json:"message,omitempty"` // a PlayMessage.ID
	// LoseLog destroys the log on the replica's disk, so that the replica must run the recovery protocol.
	LoseLog bool `json:"lose_log,omitempty"`
}

// ActiveFault is a fault that has not ended.
type ActiveFault struct {
	trace.Fault
	// Undo is the action that ends it, apart from its time.
	Undo Action `json:"undo"`
}

type activeFault struct {
	ActiveFault
	// healed is the event of its end.
	healed trace.Fault
	end    func()
}

var errNoFault = errors.New("no such fault is active")

func (p *playground) apply(a Action) error {
	switch {
	case a.Do == "heal_all":
		for len(p.faults) > 0 {
			_ = p.endFault(p.faults[0].Undo)
		}
		p.network.releaseAll()
		return nil
	case a.Message != 0:
		return p.network.apply(a)
	case int64(a.Group) >= int64(len(p.groups)):
		return fmt.Errorf("there is no shard %d", a.Group)
	case a.Clerk != "":
		return p.applyToClerk(a)
	}
	g := p.groups[a.Group]
	if id := max(a.Replica, a.From, a.To); int64(id) > int64(len(g.nodes)) {
		return fmt.Errorf("%s has no replica %d", groupname.Label(g.id), id)
	}
	if a.Replica != 0 {
		return p.applyToReplica(a, g.nodes[a.Replica-1])
	}
	return p.applyToLink(a, g)
}

func (p *playground) applyToClerk(a Action) error {
	i := slices.IndexFunc(p.clerks, func(k *scriptedClerk) bool { return k.name == a.Clerk })
	if i < 0 {
		return fmt.Errorf("there is no clerk %.20q: must be A or B", a.Clerk)
	}
	k, release := p.clerks[i], Action{Do: "release", Clerk: a.Clerk, Group: a.Group}
	restart, name := Action{Do: "restart", Clerk: a.Clerk}, "Clerk "+a.Clerk
	switch a.Do {
	case "command":
		return k.submit(a.Command)
	case "kill":
		return p.beginFault(restart, trace.Fault{Type: "crash", Text: name + " is killed."}, name+" restarts.", k.kill, k.start)
	case "restart":
		return p.endFault(restart)
	case "hold":
		var links [][2]*virtual.Machine
		for _, n := range p.groups[a.Group].nodes {
			links = append(links, [2]*virtual.Machine{k.machine, n.machine})
		}
		requests := fmt.Sprintf("%s's requests to %s are ", name, groupname.Label(a.Group))
		return p.blockLinks(release, trace.Fault{Type: "hold", Text: requests + "held."}, requests+"released.", links)
	case "release":
		return p.endFault(release)
	}
	return errors.New("an action on a clerk must be command, kill, restart, hold or release")
}

func (p *playground) applyToReplica(a Action, n *node) error {
	undo := func(do string) Action { return Action{Do: do, Group: a.Group, Replica: a.Replica} }
	name := capitalize(replicaName(a.Group, a.Replica))
	switch a.Do {
	case "crash":
		// A pause ends with its process.
		p.faults = slices.DeleteFunc(p.faults, func(f activeFault) bool { return f.Undo == undo("resume") })
		crash := func() {
			n.crash()
			n.machine.Thaw()
		}
		return p.beginFault(undo("restart"), trace.Fault{Type: "crash", Text: name + " crashes."}, name+" restarts.", crash, n.start)
	case "restart":
		i := p.findFault(undo("restart"))
		switch {
		case i < 0:
			return fmt.Errorf("%s is running: crash it first", replicaName(a.Group, a.Replica))
		case a.LoseLog && len(n.group.nodes) == 1:
			return errors.New("a group of one replica cannot recover a lost log")
		case a.LoseLog:
			n.memory.Corrupt(storage.RecordEntry, 1, storage.Torn(1)) // the log is valid only up to the first damage
			p.faults[i].healed.Text = name + " restarts without its log."
		}
		return p.endFault(undo("restart"))
	case "pause":
		if n.machine.Process() == nil {
			return fmt.Errorf("%s has crashed: restart it first", replicaName(a.Group, a.Replica))
		}
		freeze := func() { n.machine.Freeze(2 * ScriptTimeMax) }
		return p.beginFault(undo("resume"), trace.Fault{Type: "pause", Text: name + " is paused."}, name+" resumes.", freeze, n.machine.Thaw)
	case "isolate":
		var links [][2]*virtual.Machine
		for _, other := range p.machines {
			if other != n.machine {
				links = append(links, [2]*virtual.Machine{n.machine, other}, [2]*virtual.Machine{other, n.machine})
			}
		}
		return p.blockLinks(undo("heal"), trace.Fault{Type: "partition", Text: name + " is isolated."}, name+" is reconnected.", links)
	case "resume", "heal":
		return p.endFault(undo(a.Do))
	}
	return errors.New("an action on a replica must be crash, restart, pause, resume, isolate or heal")
}

func (p *playground) applyToLink(a Action, g *group) error {
	heal := Action{Do: "heal", Group: a.Group, From: min(a.From, a.To), To: max(a.From, a.To)}
	release := Action{Do: "release", Group: a.Group, From: a.From, To: a.To, Type: strings.ToUpper(a.Type)}
	switch a.Do {
	case "cut":
		if heal.From == 0 || heal.From == heal.To {
			return errors.New("from and to must be two replicas")
		}
		from, to := g.nodes[a.From-1].machine, g.nodes[a.To-1].machine
		link := fmt.Sprintf("The link between replicas %d and %d of %s is ", heal.From, heal.To, groupname.Label(g.id))
		return p.blockLinks(heal, trace.Fault{Type: "partition", Text: link + "cut."}, link+"healed.", [][2]*virtual.Machine{{from, to}, {to, from}})
	case "heal":
		return p.endFault(heal)
	case "hold":
		if release.Type != "" && !slices.Contains(messageTypes(), release.Type) {
			return fmt.Errorf("unknown message type %.20q: must be one of %s", a.Type, strings.Join(messageTypes(), ", "))
		}
		messages := describeHold(release)
		return p.beginFault(release, trace.Fault{Type: "hold", Text: messages + " are held."}, messages+" are released.", func() {}, p.network.release)
	case "release":
		return p.endFault(release)
	}
	return errors.New("an action without a clerk, a replica or a message must be hold, release, cut, heal or heal_all")
}

func messageTypes() (types []string) {
	for kind := core.KindPrepare; kind <= core.KindNewCommitted; kind++ {
		types = append(types, kind.String())
	}
	return types
}

func describeHold(rule Action) string {
	text := "All messages"
	if rule.Type != "" {
		text = rule.Type + " messages"
	}
	if rule.From != 0 {
		text += fmt.Sprint(" from replica ", rule.From)
	}
	if rule.To != 0 {
		text += fmt.Sprint(" to replica ", rule.To)
	}
	return text + " in " + groupname.Label(rule.Group)
}

func capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// blockLinks begins a fault that blocks links, each from its first machine to its second.
func (p *playground) blockLinks(undo Action, fault trace.Fault, healed string, links [][2]*virtual.Machine) error {
	each := func(do func(from, to *virtual.Machine)) func() {
		return func() {
			for _, link := range links {
				do(link[0], link[1])
			}
		}
	}
	return p.beginFault(undo, fault, healed, each(p.world.Block), each(p.world.Unblock))
}

func (p *playground) findFault(undo Action) int {
	return slices.IndexFunc(p.faults, func(f activeFault) bool { return f.Undo == undo })
}

// beginFault injects a fault, which the action undo identifies and ends. healed is the text of its end.
func (p *playground) beginFault(undo Action, fault trace.Fault, healed string, begin, end func()) error {
	if p.findFault(undo) >= 0 {
		return errors.New("this fault is already active")
	}
	p.faults = append(p.faults, activeFault{ActiveFault{fault, undo}, trace.Fault{Type: undo.Do, Text: healed}, end})
	begin()
	p.recordFault(undo, fault)
	return nil
}

func (p *playground) endFault(undo Action) error {
	i := p.findFault(undo)
	if i < 0 {
		return errNoFault
	}
	f := p.faults[i]
	p.faults = slices.Delete(p.faults, i, i+1)
	p.recordFault(undo, f.healed)
	f.end()
	return nil
}

// recordFault records a fault event for the clerk, replica or group that target names.
func (p *playground) recordFault(target Action, fault trace.Fault) {
	event := trace.Event{Kind: trace.KindFault, Time: p.micros(), Group: target.Group, Replica: target.Replica, Fault: &fault}
	if target.Clerk != "" {
		event.Node = "clerk " + target.Clerk
	} else if target.Replica != 0 {
		event.Node = replicaName(target.Group, target.Replica)
	}
	p.events = append(p.events, event)
}
