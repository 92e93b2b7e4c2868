package metrics

import (
	"fmt"
	"net/http"
	"strings"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// replicaReport is a snapshot of the status of a replica and its server.
type replicaReport struct {
	status   replication.Status
	measures replication.Measures
	server   *pb.ReplicaStatus
	problem  string
}

// failure describes the replica's fatal error, or returns "".
func (r *replicaReport) failure() string {
	if r.status.Failure == nil {
		return ""
	}
	return "has stopped: " + r.status.Failure.Error()
}

// unreadyReason returns "" if the replica is healthy, and otherwise the reason.
func (r *replicaReport) unreadyReason() string { return r.problem }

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
	if o.Joining != nil {
		if reason := o.Joining(); reason != "" {
			lines = append(lines, reason)
		}
	}
	return lines
}

// healthz returns the handler of /healthz. With stopped=ignore, it only checks that every replica responds.
func healthz(replicas func() []Replica) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		problem := (*replicaReport).failure
		if r.URL.Query().Get("stopped") == "ignore" {
			problem = func(*replicaReport) string { return "" }
		}
		probe(replicas, problem, nil)(w, r)
	}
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
