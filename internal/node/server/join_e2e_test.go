//go:build e2e

package server

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

func runFleetsInParallel(t *testing.T, backend string, scenarios map[string]func(*fleet)) {
	for name, scenario := range scenarios {
		testutil.RunVirtualParallel(t, name, func(t *testing.T) { scenario(newFleet(t, provision.StoreLayout{Backend: backend})) })
	}
}

func TestJoinScenariosOnRaft(t *testing.T) {
	runFleetsInParallel(t, config.BackendRaft, map[string]func(*fleet){
		"repair, drain and remove": repairDrainAndRemove,
		"shrink and move":          shrinkAndMove,
		"new addresses":            returnAtNewAddresses,
		"forming":                  refuseClientsWhileForming,
		"tokens: validity":         admitOnlyValidTokens,
		"tokens: loopback":         leaveLoopback,
		"tokens: plaintext":        refuseATokenInAPlaintextCluster,
		"tokens: changes":          changeEverythingWithTokens,
	})
}

// It counts the goroutines of the process, so it cannot run in parallel.
func TestReplicasComeAndGoWithoutLeaksOnRaft(t *testing.T) {
	runFleet(t, config.BackendRaft, func(f *fleet) { addAndRemoveReplicas(f, 100) })
}

func TestLongJoinScenarios(t *testing.T) {
	runFleetsInParallel(t, config.BackendVR, map[string]func(*fleet){
		"power cut and slow node": cutPowerAndSlowDown,
		"rolling CA replacement":  replaceTheCAWithRollingRestarts,
	})
}

func cutPowerAndSlowDown(f *fleet) {
	all := f.found(3)
	c := f.manager(all...)
	f.put(all...)
	_, err := c.SetPolicy(f.ctx, manage.Policy{Mode: manage.Repair, DeadAfter: 8 * time.Second}, manage.ChangeOptions{})
	require.NoError(f, err)
	f.start(4, all...) // a repair would use it
	f.settle(c)
	require.NoError(f, c.Close())
	for i := range f.nodes {
		f.kill(i)
	}
	time.Sleep(5 * time.Minute)
	for _, i := range []int{1, 2, 4} {
		f.start(i, all...)
	}
	time.Sleep(6 * time.Second)
	f.start(3, all...)
	c = f.manager(all...)
	f.settle(c)
	for range 2 { // together, the pauses exceed DeadAfter
		f.network.Pause(f.address(3))
		f.await(c, "node 3 is suspect", func(s *manage.Status) bool { return s.Node(f.address(3)).Health == manage.Suspect })
		time.Sleep(5 * time.Second)
		f.network.Resume(f.address(3))
		f.settle(c)
	}
	record, err := provision.ReadRecord(f.directory(4))
	require.NoError(f, err)
	require.Empty(f, record.Replicas, "the spare node has never had a replica")
	f.requireKept(3)
}

func replaceTheCAWithRollingRestarts(f *fleet) {
	f.useNewToken()
	all, next := f.found(3), filepath.Join(f.root, "new")
	f.put(all...)
	ca, err := certs.NewAuthority(f.nodes[1].Cluster)
	require.NoError(f, err)
	oldCertificate, oldKey, err := f.nodes[1].tls.ca.Load().PEM()
	require.NoError(f, err)
	certificate, key, err := ca.PEM()
	require.NoError(f, err)
	both, oldIdentity := slices.Concat(oldCertificate, certificate), f.identity
	require.NoError(f, ca.Issue(next, certs.Names{Cluster: ca.Cluster, User: config.FirstUser}, false))
	for _, identity := range []string{oldIdentity, next} {
		require.NoError(f, os.WriteFile(filepath.Join(identity, certs.AuthoritiesFile), both, 0o600))
	}
	for _, files := range [][2][]byte{{both, oldKey}, {both, key}, {certificate, key}} {
		for _, i := range all {
			require.NoError(f, f.stop(i))
			f.put(all...) // the other two trust each other
			for at, name := range []string{certs.AuthoritiesFile, certs.AuthorityKeyFile} {
				require.NoError(f, os.WriteFile(filepath.Join(provision.JoinCA(f.directory(i)), name), files[at], 0o600))
			}
			f.start(i, all...)
		}
		f.identity = next
	}
	f.requireKept(all...)
	f.identity = oldIdentity
	require.ErrorContains(f, f.dialError(all...), "was not signed by a CA")
}
