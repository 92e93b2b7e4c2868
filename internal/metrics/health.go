package metrics

import (
	"fmt"
	"net/http"
	"strings"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// lagMax is the largest lag, in operations, of a ready replica. A loaded group commits thousands per second.
const lagMax = 10_000

// stalenessMaxMillis is the largest staleness of a ready backup. Its primary refreshes the bound several times a second. The
// check detects a backup that is isolated, which stays in its view and shows no lag.
const stalenessMaxMillis = 10_000

// replicaReport is a snapshot of the status of a replica and its server.
type replicaReport struct {
	status   replication.Status
	measures replication.Measures
	server   *pb.ReplicaStatus
}

// failure describes the replica's fatal error, or returns "".
func (r *replicaReport) failure() string {
	if r.status.Failure == nil {
		return ""
	}
	return "has stopped: " + r.status.Failure.Error()
}

// unreadyReason returns "" if the replica is a serving primary or an up-to-date backup, and otherwise the reason.
func (r *replicaReport) unreadyReason() string {
	lag := r.measures.Values["lag"]
	age, ageKnown := r.measures.Values["state_age_milliseconds"] // Raft has no such bound, but an isolated follower starts an election
	switch {
	case r.status.Failure != nil:
		return r.failure()
	case r.status.Protocol != "normal" && r.status.Reason != "":
		return "is " + r.status.Protocol + ": " + r.status.Reason
	case r.status.Protocol != "normal":
		return "is in state " + r.status.Protocol
	case r.status.Reason != "":
		return "is rejecting operations: " + r.status.Reason
	case r.status.Role == replication.RolePrimary && !r.server.GetServing():
		return "is the primary, but is not serving: it is waiting for a majority or for the coordinator"
	case lag > lagMax:
		return fmt.Sprintf("lags by %d operations", lag)
	case r.status.Role == replication.RoleBackup && r.status.Backend == "vr" && !ageKnown:
		return "has not caught up with a primary since it started"
	case r.status.Role == replication.RoleBackup && age > stalenessMaxMillis:
		return fmt.Sprintf("has not heard from its primary for %d s", age/1000)
	default:
		return ""
	}
}

// unreadyReasons returns the node-wide reasons for rejecting clients. They do not affect viewline_ready and its alerts.
func (o *Options) unreadyReasons() (lines []string) {
	if o.Restoring != nil && o.Restoring() {
		lines = append(lines, "the cluster is being restored, and serves no requests until viewline restore has finished")
	}
	if o.Expired != nil {
		if err := o.Expired(); err != nil {
			lines = append(lines, err.Error())
		}
	}
	return lines
}

// probe returns a handler that responds with 200, or with 503 and one line for each problem of a replica or the node.
func probe(replicas func() []Replica, problem func(*replicaReport) string, ofNode func() []string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		var lines []string
		if replicas != nil {
			for _, r := range replicas() {
				if text := problem(r.report()); text != "" {
					lines = append(lines, r.name()+" "+text)
				}
			}
		}
		if ofNode != nil {
			lines = append(lines, ofNode()...)
		}
		if len(lines) > 0 {
			http.Error(w, strings.Join(lines, "\n"), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = fmt.Fprintln(w, "ok") // the client has gone
	}
}

func (r *Replica) name() string {
	if r.Group == coordinatorGroup {
		return fmt.Sprintf("replica %d of the coordinator", r.Replica)
	}
	return fmt.Sprintf("replica %d of shard %d", r.Replica, r.Group)
}
