package metrics

import (
	"fmt"
	"net/http"
	"strings"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// lagMax is how many operations a replica may be behind and still be ready: a group under load commits thousands in a second.
const lagMax = 10_000

// stalenessMaxMillis is how old the state of a backup may be, in milliseconds: its primary tells it several times a second how old it is. A
// backup that is cut off from all others stays in its view, and hears nothing.
const stalenessMaxMillis = 10_000

// replicaReport is what a replica and its server say about themselves at one moment.
type replicaReport struct {
	status   replication.Status
	measures replication.Measures
	server   *pb.ReplicaStatus
}

// failure says why the replica has stopped for good, or returns "".
func (r *replicaReport) failure() string {
	if r.status.Failure == nil {
		return ""
	}
	return "has stopped: " + r.status.Failure.Error()
}

// unreadyReason says why the replica neither serves nor follows closely, or returns "".
func (r *replicaReport) unreadyReason() string {
	lag := r.measures.Values["lag"]
	age, ageKnown := r.measures.Values["state_age_milliseconds"] // Raft has no age, and elects at once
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

// unreadyReasons returns why the node refuses clients although its replicas may be ready. It does not affect viewline_ready and its alerts.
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

// probe answers 200 if neither a replica nor the node has a problem, and otherwise 503 with a line for each.
func probe(replicas func() []Replica, trouble func(*replicaReport) string, ofNode func() []string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		var lines []string
		if replicas != nil {
			for _, r := range replicas() {
				if text := trouble(r.report()); text != "" {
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
		_, _ = fmt.Fprintln(w, "ok") // who does not read the answer does not need it
	}
}

func (r *Replica) name() string {
	if r.Group == coordinatorGroup {
		return fmt.Sprintf("replica %d of the coordinator", r.Replica)
	}
	return fmt.Sprintf("replica %d of shard %d", r.Replica, r.Group)
}
