package metrics_test

import (
	"errors"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/metrics"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// TestProbes: /healthz fails for a replica that has stopped, /readyz for each that neither serves nor follows closely. Both say why.
func TestProbes(t *testing.T) {
	const ok = "ok\n"
	for name, test := range map[string]struct {
		status  replication.Status
		lag     uint64
		age     uint64
		serving bool
		healthy string
		ready   string
	}{
		"a primary that serves": {status: replication.Status{Protocol: "normal", Role: replication.RolePrimary}, serving: true, healthy: ok, ready: ok},
		"a backup":              {status: replication.Status{Protocol: "normal"}, lag: 10_000, healthy: ok, ready: ok},
		"a witness":             {status: replication.Status{Protocol: "normal", Role: replication.RoleWitness}, healthy: ok, ready: ok},
		"a backup far behind": {
			status: replication.Status{Protocol: "normal"}, lag: 10_001, healthy: ok, ready: "replica 2 of shard 4 lags by 10001 operations\n",
		},
		"a backup that is cut off": {
			status: replication.Status{Protocol: "normal"}, age: 12_345, healthy: ok,
			ready: "replica 2 of shard 4 has not heard from its primary for 12 s\n",
		},
		"a new primary": {
			status: replication.Status{Protocol: "normal", Role: replication.RolePrimary}, healthy: ok,
			ready: "replica 2 of shard 4 is the primary, but is not serving: it is waiting for a majority or for the coordinator\n",
		},
		"an election": {status: replication.Status{Protocol: "view-change"}, healthy: ok, ready: "replica 2 of shard 4 is in state view-change\n"},
		"a repair": {
			status: replication.Status{Protocol: "recovering", Reason: "damage"}, healthy: ok, ready: "replica 2 of shard 4 is recovering: damage\n",
		},
		"a full disk": {
			status: replication.Status{Protocol: "normal", Reason: "the disk is full"}, healthy: ok,
			ready: "replica 2 of shard 4 is rejecting operations: the disk is full\n",
		},
		"a failure": {
			status:  replication.Status{Protocol: "stopped", Failure: errors.New("bad disk")},
			healthy: "replica 2 of shard 4 has stopped: bad disk\n", ready: "replica 2 of shard 4 has stopped: bad disk\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			replica := metrics.Replica{
				Group: 4, Replica: 2, Describe: func(s *pb.ReplicaStatus, _ bool) { s.Serving = test.serving },
				Replicator: measuring{fakeReplicator{status: test.status}, replication.Measures{Values: map[string]uint64{"lag": test.lag, "state_age_milliseconds": test.age}}},
			}
			admin := open(t, metrics.Options{Replicas: func() []metrics.Replica { return []metrics.Replica{replica} }})
			wants := map[string]string{"/healthz": test.healthy, "/healthz?stopped=ignore": ok, "/readyz": test.ready}
			for path, want := range wants {
				code, text := get(t, "http://"+admin.Addr()+path)
				require.Equal(t, want, text, path)
				require.Equal(t, want == ok, code == http.StatusOK, path)
				require.True(t, code == http.StatusOK || code == http.StatusServiceUnavailable, path)
			}
		})
	}
	restoring := true
	admin := open(t, metrics.Options{Restoring: func() bool { return restoring }})
	code, text := get(t, "http://"+admin.Addr()+"/readyz")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Contains(t, text, "the cluster is being restored")
	code, _ = get(t, "http://"+admin.Addr()+"/healthz")
	require.Equal(t, http.StatusOK, code)
	restoring = false
	code, text = get(t, "http://"+admin.Addr()+"/readyz")
	require.Equal(t, http.StatusOK, code)
	require.Equal(t, ok, text)
}

// A restart does not renew a certificate, so only /readyz fails.
func TestAnExpiredCertificateFailsReadiness(t *testing.T) {
	admin := open(t, metrics.Options{Expired: func() error { return errors.New("the certificate has expired") }})
	code, text := get(t, "http://"+admin.Addr()+"/readyz")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Equal(t, "the certificate has expired\n", text)
	code, _ = get(t, "http://"+admin.Addr()+"/healthz")
	require.Equal(t, http.StatusOK, code)
}
