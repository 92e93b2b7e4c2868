package operator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/health"
)

// Health is the condition of a group or of a cluster.
type Health string

// The values of Health, best first.
const (
	// Healthy means that every replica is working.
	Healthy Health = "whole"
	// Reduced means that the group is serving, but some replicas are not working.
	Reduced Health = "reduced"
	// Waiting means that a quorum is working, but there is no serving primary yet.
	Waiting Health = "waiting"
	// Down means that less than a quorum is working.
	Down Health = "down"
)

// Assessment is the result of a survey.
type Assessment struct {
	Health Health `json:"health"`
	// Sentence says which failures the cluster can still survive and, if something is wrong, what to do.
	Sentence string        `json:"sentence"`
	Groups   []GroupHealth `json:"groups"`
}

// GroupHealth is the result for one group.
type GroupHealth struct {
	Group uint32 `json:"group"`
	// Backend is the replication backend; empty if no replica reports it.
	Backend string `json:"backend,omitempty"`
	Members int    `json:"members"`
	Healthy int    `json:"well"`
	// Spare is the number of further replicas that may fail before the group stops.
	Spare   int    `json:"spare"`
	Primary uint32 `json:"primary"` // the serving primary, or 0
	Health  Health `json:"health"`
	// Format is the format of the group's log, or 0 if no replica with a state machine responded. NewestFormat is the newest
	// format that all responding nodes support.
	Format       uint32 `json:"format"`
	NewestFormat uint32 `json:"newest_format"`

	problems []string
	stopped  []uint32 // must be started
	full     []uint32 // accept no operations because their disks are full
	// recovering replicas may have lost data that they acknowledged, and are waiting for the others to restore it.
	recovering []uint32
	// isWiped is set if all replicas have restarted without the data that they kept only in memory.
	isWiped bool
	// failed counts the stopped replicas whose nodes are running.
	failed int
	// damaged is set if a replica waits for the checkpoint of another.
	damaged bool
	// contradicted is set if a replica has stopped because it contradicts the others.
	contradicted bool
	// lasting is set if a problem does not pass by itself, and unreached if one may be this machine's.
	lasting, unreached bool
	// hiddenPrimary is the result of describeHiddenPrimary.
	hiddenPrimary string
	// soleCopy is the only healthy replica with a state machine, in a group that has a witness and several such replicas;
	// otherwise 0.
	soleCopy uint32
}

// Assess evaluates the result of Survey. The replicas of a group must be adjacent.
func Assess(replicas []Replica) Assessment {
	var groups []GroupHealth
	for start := 0; start < len(replicas); {
		end := start
		for end < len(replicas) && replicas[end].Group == replicas[start].Group {
			end++
		}
		groups = append(groups, assessGroup(replicas[start:end]))
		start = end
	}
	result := Assessment{Health: Healthy, Groups: groups}
	for _, health := range []Health{Reduced, Waiting, Down} {
		if slices.ContainsFunc(groups, func(g GroupHealth) bool { return g.Health == health }) {
			result.Health = health
		}
	}
	result.Sentence = cmp.Or(describeNoContact(replicas),
		describeKeptDirectories(replicas)+describeSickNodes(replicas)+summarize(groups)+
			describeClockSkew(replicas)+describeClones(replicas))
	return result
}

func assessGroup(replicas []Replica) GroupHealth {
	g := GroupHealth{Group: replicas[0].Group, Members: len(replicas)}
	newest := newestView(replicas)
	g.Backend = newest.backend
	serves := func(r Replica) bool { return r.Error == "" && r.Serving && r.viewID() == newest }
	primary := slices.IndexFunc(replicas, serves)
	if primary >= 0 {
		g.Primary = replicas[primary].Replica
	}
	atRisk := 0 // replicas that are not healthy, but accept operations
	for _, r := range replicas {
		problem := r.problem(newest)
		if problem == "" {
			g.Healthy++
			continue
		}
		if primary >= 0 && r.missesPrimary() && !r.hasWrongBackend(newest) {
			problem = fmt.Sprintf("on %s does not hear its primary on %s", r.Address, replicas[primary].Address)
			g.lasting = true
		}
		g.problems = append(g.problems, fmt.Sprintf("replica %d %s", r.Replica, problem))
		g.unreached = g.unreached || r.connectionProblem != ""
		switch {
		case Sickness(&r) != "":
			g.lasting = true
			if r.Status == "normal" && r.viewID() == newest && r.cause != health.DiskStalled {
				atRisk++
			}
		case r.cause == health.DiskFailing:
			g.lasting = true
		case r.cause.IsContradiction():
			g.lasting, g.contradicted = true, true
		case r.cause == health.CheckpointDamaged:
			g.damaged = true
		case r.cause == health.DiskFull && problem == r.ownProblem:
			atRisk++
		case r.isRecovering():
			g.recovering = append(g.recovering, r.Replica)
		case r.Error == "" && r.Failure == "" && r.Reason != "":
			g.full = append(g.full, r.Replica)
		case (r.Error != "" || r.Failure != "") && r.nonMemberState() == "" && !r.hasWrongBackend(newest):
			g.stopped = append(g.stopped, r.Replica)
			if r.Error == "" {
				g.failed++
			}
		}
	}
	g.Format, g.NewestFormat = formatsOf(replicas)
	g.isWiped = len(g.recovering) > (g.Members-1)/2 && isWiped(replicas)
	g.soleCopy = soleCopy(replicas, newest)
	quorum := g.Members/2 + 1
	g.Spare = max(0, g.Healthy-quorum)
	switch {
	case g.Healthy+atRisk < quorum:
		g.Health = Down
	case g.Primary == 0:
		g.Health = Waiting
	case g.Healthy < g.Members:
		g.Health = Reduced
	default:
		g.Health = Healthy
	}
	g.hiddenPrimary = describeHiddenPrimary(&g, replicas, newest)
	return g
}

// formatsOf returns the format of a group's log, and the newest format that all its nodes support.
func formatsOf(replicas []Replica) (format, newest uint32) {
	for i := range replicas {
		r := &replicas[i]
		if r.Error != "" {
			continue
		}
		if !r.Witness {
			format = max(format, r.Format, 1)
		}
		if newest == 0 || r.NewestFormat < newest {
			newest = r.NewestFormat
		}
	}
	return format, newest
}

// soleCopy computes GroupHealth.soleCopy. A witness completes the quorum, but holds only log entries, not the state.
func soleCopy(replicas []Replica, newest viewID) (only uint32) {
	witnesses, states, well := 0, 0, 0
	for i := range replicas {
		switch r := &replicas[i]; {
		case r.Witness:
			witnesses++
		case r.problem(newest) == "":
			well, only = well+1, r.Replica
			fallthrough
		default:
			states++
		}
	}
	if witnesses == 0 || states == 1 || well != 1 {
		return 0
	}
	return only
}

// viewID identifies a view. View numbers are comparable only within one backend and one epoch: an unfinished view change in an
// earlier epoch may have a higher number.
type viewID struct {
	backend     string
	epoch, view uint64
}

func (r *Replica) viewID() viewID { return viewID{r.Backend, r.Epoch, r.View} }

func (v viewID) before(other viewID) bool {
	return v.backend == other.backend && (v.epoch < other.epoch || v.epoch == other.epoch && v.view < other.view)
}

// newestView returns the latest view of any replica of a group.
func newestView(replicas []Replica) viewID {
	newest := viewID{backend: backendOf(replicas)}
	for i := range replicas {
		if p := replicas[i].viewID(); newest.before(p) {
			newest = p
		}
	}
	return newest
}

// backendOf returns the backend that most responding replicas report. The serving replica breaks a tie.
func backendOf(replicas []Replica) (backend string) {
	votes := map[string]int{}
	for i := range replicas {
		r := &replicas[i]
		if r.Error != "" {
			continue
		}
		votes[r.Backend] += 2
		if r.Serving {
			votes[r.Backend]++
		}
		if votes[r.Backend] > votes[backend] {
			backend = r.Backend
		}
	}
	return backend
}

// hasWrongBackend reports whether a replica was created for a different backend than that of its group.
func (r *Replica) hasWrongBackend(newest viewID) bool {
	return r.Error == "" && r.Backend != newest.backend
}

// nonMemberState describes a replica that is not a member of its epoch. It returns "" for a member.
func (r *Replica) nonMemberState() string {
	switch {
	case r.Error != "" || r.Failure != "":
		return ""
	case r.Status == "transitioning" && r.managed:
		return "does not vote yet: viewline plan shows the progress"
	case r.Status == "transitioning":
		return "was recreated and is not a member yet: run viewline member replace"
	case r.Status == "leaving":
		return "was removed, but is needed until the new members have started"
	case r.Status == "left":
		return "was removed: its node can be stopped and its directory deleted"
	default:
		return ""
	}
}

func (r *Replica) isRecovering() bool {
	return r.Error == "" && r.Failure == "" && r.Status == "recovering"
}

// problem describes what is wrong with a replica, given the latest view of its group, or returns "".
func (r *Replica) problem(newest viewID) string {
	_, observed := health.Replica{Failure: r.Failure, State: r.Status, Reason: r.Reason, Lag: r.Lag}.Problem()
	switch {
	case r.foreignCluster != "":
		return "is unreachable: a node of another cluster is using its address, stop that node"
	case r.Error != "":
		return "is unreachable"
	case r.hasWrongBackend(newest):
		return fmt.Sprintf("was created with backend %s, but its group uses %s: it cannot participate, put back its original directory", r.Backend, newest.backend)
	case Sickness(r) != "": // describeSickNodes gives the cause
		return "is on the sick node " + r.Address
	case r.cause.IsContradiction():
		return fmt.Sprintf("on %s contradicts its group, and has stopped: %s", r.Address, health.ContradictionRemedy)
	case r.cause == health.CheckpointDamaged:
		return "has a damaged checkpoint and waits for that of another replica"
	case r.isRecovering() && r.Reason != "":
		return "is recovering from the others: " + r.Reason
	case r.isRecovering():
		return "is recovering from the others"
	case r.nonMemberState() != "" && r.Reason == "":
		return r.nonMemberState()
	case r.Failure != "" && r.Address != "":
		return "on " + r.Address + " " + observed
	case observed != "":
		return observed
	case r.Epoch < newest.epoch:
		return fmt.Sprintf("is still in epoch %d of %d", r.Epoch, newest.epoch)
	case r.View < newest.view:
		return fmt.Sprintf("is still in view %d of %d", r.View, newest.view)
	case r.Role == "primary" && !r.Serving: // it makes its group Waiting
		return ""
	default:
		return r.ownProblem
	}
}

func (g *GroupHealth) name() string { return groupname.Phrase(g.Group) }

// summarize describes the worst problem first, and ends with the failures that the healthy groups can survive.
func summarize(groups []GroupHealth) string {
	var parts []string
	for _, health := range []Health{Down, Waiting, Reduced} {
		parts = append(parts, describeGroups(groups, health)...)
	}
	other := ""
	if len(parts) > 0 {
		other = "other "
	}
	healthy := slices.DeleteFunc(slices.Clone(groups), func(g GroupHealth) bool { return g.Health != Healthy })
	if len(healthy) > 0 {
		minimum := slices.MinFunc(healthy, func(a, b GroupHealth) int { return a.Spare - b.Spare }).Spare
		fragile := slices.DeleteFunc(slices.Clone(healthy), func(g GroupHealth) bool { return g.Spare > 0 })
		switch {
		case len(fragile) == len(healthy):
			parts = append(parts, fmt.Sprintf("no %sgroup can lose a replica", other))
		case len(fragile) == 1:
			parts = append(parts, fragile[0].name()+" cannot lose a replica")
		case len(fragile) > 1:
			parts = append(parts, fmt.Sprintf("%d %sgroups cannot lose a replica", len(fragile), other))
		default:
			parts = append(parts, fmt.Sprintf("every %sgroup can lose %s and go on", other, countReplicas(minimum, "")))
		}
	}
	text := strings.Join(parts, "; ")
	return strings.ToUpper(text[:1]) + text[1:] + "."
}

// describeGroups describes the groups with the given health. It merges equal descriptions, which are common: when a process is
// down, every group that it hosts lacks the same replica.
func describeGroups(groups []GroupHealth, health Health) (parts []string) {
	var texts []string
	names, others := map[string]string{}, map[string][]uint32{}
	for i := range groups {
		g := &groups[i]
		if g.Health != health {
			continue
		}
		text := strings.TrimPrefix(g.describe(), g.name())
		if names[text] != "" {
			others[text] = append(others[text], g.Group)
			continue
		}
		texts, names[text] = append(texts, text), g.name()
	}
	for _, text := range texts {
		part := names[text] + text
		if len(others[text]) > 0 {
			part += "; the same applies to " + numbered("shard", others[text])
		}
		parts = append(parts, part)
	}
	return parts
}

func (g *GroupHealth) describe() string {
	reason := strings.Join(g.problems, ", ")
	if g.soleCopy != 0 {
		reason += fmt.Sprintf("; replica %d is the only healthy replica with the data", g.soleCopy)
	}
	if g.isWiped {
		return g.name() + " cannot restart: it has durability memory, and all its replicas have lost their data " +
			"(" + restoreAdvice + ")"
	}
	if mayLose := (g.Members - 1) / 2; len(g.recovering) > mayLose {
		return fmt.Sprintf("%s cannot restart: %s may have lost acknowledged writes, and it tolerates that on only %d of its %d replicas at a time (if the data is permanently lost%s)",
			g.name(), listReplicas(g.recovering), mayLose, g.Members, g.recoveryHint())
	}
	if g.hiddenPrimary != "" {
		return g.name() + g.hiddenPrimary
	}
	switch g.Health {
	case Down:
		if len(g.full) > 0 && len(g.stopped) == 0 {
			return fmt.Sprintf("%s is rejecting operations: it needs %d of its %d replicas and has %d (%s); free up disk space on %s",
				g.name(), g.Members/2+1, g.Members, g.Healthy, reason, listReplicas(g.full))
		}
		if g.failed > (g.Members-1)/2 {
			return fmt.Sprintf("%s is down, and cannot restart until its stopped replicas are repaired (%s; "+
				"if the data is permanently lost%s)", g.name(), reason, g.recoveryHint())
		}
		return fmt.Sprintf("%s is down: it needs %d of its %d replicas and has %d (%s); %s",
			g.name(), g.Members/2+1, g.Members, g.Healthy, reason, g.remedy())
	case Waiting:
		text := g.name() + " has no serving primary yet"
		if !g.lasting {
			text += ": a view change is in progress, retry in a second"
		}
		if reason != "" {
			text += " (" + reason + ")"
		}
		return text
	case Reduced, Healthy:
	}
	return fmt.Sprintf("%s can lose %s (%s)", g.name(), countReplicas(g.Spare, "more "), reason)
}

// remedy says what brings back a group that is down, but has its data.
func (g *GroupHealth) remedy() string {
	switch {
	case g.damaged:
		return health.CheckpointRemedy
	case len(g.stopped) > 0 && g.unreached:
		return "start " + listReplicas(g.stopped) + ", or check the network of this machine"
	case len(g.stopped) > 0:
		return "start " + listReplicas(g.stopped)
	case g.contradicted:
		return "keep all directories"
	case g.lasting:
		return "repair the disk or the network, and it resumes by itself"
	default:
		return "retry in a second"
	}
}

// recoveryHint says how a group can continue if acknowledged data is permanently lost.
func (g *GroupHealth) recoveryHint() string {
	if g.Backend == "raft" {
		return ", so is the group: backend raft cannot be forced to restart"
	}
	return ": viewline force --help"
}

func countReplicas(replicas int, more string) string {
	switch replicas {
	case 0:
		return "no " + more + "replicas"
	case 1:
		return "1 " + more + "replica"
	default:
		return fmt.Sprintf("%d %sreplicas", replicas, more)
	}
}

func listReplicas(replicas []uint32) string { return numbered("replica", replicas) }

// numbered returns "shard 1", or "shards 1, 2 and 3".
func numbered(noun string, numbers []uint32) string {
	names := make([]string, len(numbers))
	for i, number := range numbers {
		names[i] = fmt.Sprint(number)
	}
	if len(names) == 1 {
		return noun + " " + names[0]
	}
	return noun + "s " + strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}
