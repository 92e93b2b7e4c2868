package operator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/counters"
)

// Sickness returns the problem of a replica if it is one of its node's disk or network, and otherwise "".
func Sickness(r *Replica) string {
	if !r.cause.IsSickness() {
		return ""
	}
	return r.ownProblem
}

// describeSickNodes returns a sentence for each node whose replicas report a sickness, or "".
func describeSickNodes(replicas []Replica) (text string) {
	sicknesses := map[string]health.Sicknesses{}
	for i := range replicas {
		r, found := &replicas[i], sicknesses[replicas[i].Address]
		found.Add(r.cause, r.ownProblem)
		sicknesses[r.Address] = found
	}
	for _, r := range OnePerProcess(replicas) {
		if found := sicknesses[r.Address]; found.String() != "" {
			text += fmt.Sprintf("Node %s %s. ", r.Address, found.String())
		}
	}
	return text
}

// describeKeptDirectories returns a sentence on the former replicas that have contradicted their groups, or "". Their
// nodes may have no member, so the coordinator's primary reports them.
func describeKeptDirectories(replicas []Replica) string {
	var kept []string
	for i := range replicas {
		if r := &replicas[i]; r.Group == coordinatorGroup && r.Serving {
			kept = counters.OfCoordinator(r.Counters).KeptDirectories
		}
	}
	if len(kept) == 0 {
		return ""
	}
	slices.Sort(kept)
	return fmt.Sprintf("A replaced replica has contradicted its group, and may hold writes that the group has lost "+
		"(%s): %s. ", strings.Join(kept, ", "), health.ContradictionRemedy)
}

// connectionProblem describes the error of a request if its cause may be on this machine, and otherwise returns "". A
// refused connection shows that the node's machine is reachable.
func connectionProblem(err error) string {
	code, message := status.Code(err), status.Convert(err).Message()
	_, lookup, _ := strings.Cut(message, "lookup ") // gRPC keeps only the text of a *net.DNSError
	switch {
	case code != codes.Unavailable && code != codes.DeadlineExceeded:
		return ""
	case lookup != "":
		return "its name does not resolve here: lookup " + strings.TrimSuffix(lookup, `"`)
	case code == codes.DeadlineExceeded || strings.Contains(message, "timeout"):
		return "no response in time"
	case strings.Contains(message, "unreachable") || strings.Contains(message, "no route"):
		return "no route"
	default:
		return ""
	}
}

// isRefused reports whether a connection was refused. gRPC keeps only the text of the dialer's error.
func isRefused(err error) bool {
	return status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), "refused")
}

// AssessRunning is Assess for a caller that has just received the map, so that some node is running. If none responds
// at its advertised address, even a refused connection does not show that a node is down.
func AssessRunning(replicas []Replica) Assessment {
	result := Assess(replicas)
	replicas = slices.Clone(replicas)
	for i := range replicas {
		switch r := &replicas[i]; {
		case r.refused:
			r.connectionProblem = cmp.Or(r.connectionProblem, "connection refused")
		case r.foreignCluster != "":
			r.connectionProblem = "another cluster responds there"
		}
	}
	result.Sentence = cmp.Or(describeNoContact(replicas), result.Sentence)
	return result
}

// describeNoContact returns the whole verdict if no node could be reached, and otherwise "".
func describeNoContact(replicas []Replica) string {
	if len(replicas) == 0 || slices.ContainsFunc(replicas, func(r Replica) bool { return r.connectionProblem == "" }) {
		return ""
	}
	return fmt.Sprintf("This machine reaches no node at its advertised address (%s: %s), so the state "+
		"of the groups is unknown; if the nodes are running, run the command in their network.",
		replicas[0].Address, replicas[0].connectionProblem)
}

// describeHiddenPrimary returns the verdict for a group whose primary works for its backups, but does not respond to
// this machine, and otherwise "". A backup that has lost its primary soon reports a problem or a view change.
func describeHiddenPrimary(g *GroupHealth, replicas []Replica, newest viewID) string {
	var silent []string
	for i := range replicas {
		switch r := &replicas[i]; {
		case r.Error == "" && r.viewID() == newest && (r.Role == "primary" || r.Status == "view-change"):
			return ""
		case r.Witness:
		case r.connectionProblem != "":
			silent = append(silent, r.Address+": "+r.connectionProblem)
		case r.Error != "" && r.foreignCluster == "" && g.Health == Waiting:
			silent = append(silent, r.Address)
		}
	}
	if g.Healthy == 0 || len(silent) == 0 {
		return ""
	}
	return fmt.Sprintf(" has a primary that its backups follow, but that this machine cannot reach (%s); "+
		"unless it has just failed, check the network of this machine", strings.Join(silent, ", "))
}

// missesPrimary reports whether a replica that is not sick hears no primary.
func (r *Replica) missesPrimary() bool {
	return r.Error == "" && r.Failure == "" && r.Reason == "" && Sickness(r) == "" &&
		(r.Status == "view-change" || r.cause == health.PrimaryUnheard)
}

// unmarkDeposed clears Serving for each primary whose group has a primary in a later view. It may not know that yet.
func unmarkDeposed(replicas []Replica) {
	latest := map[uint32]viewID{}
	for i := range replicas {
		r := &replicas[i]
		if known, found := latest[r.Group]; r.Role == "primary" && (!found || known.before(r.viewID())) {
			latest[r.Group] = r.viewID()
		}
	}
	for i := range replicas {
		if r := &replicas[i]; r.viewID().before(latest[r.Group]) {
			r.Serving = false
		}
	}
}
