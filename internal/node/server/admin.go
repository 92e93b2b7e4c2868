package server

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/metrics"
	"github.com/viewline/viewline/internal/node/openfiles"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/parts/access/certs"
)

// ErrAdminPort means that the admin port could not be opened.
var ErrAdminPort = errors.New("cluster: admin port")

// checkAdmin validates the admin address before the replica's data is touched.
func (n *RunningNode) checkAdmin() error {
	if n.process.Admin == "" {
		return nil
	}
	return checkAdminAddress(n.process.Admin, n.options.Insecure || n.adminUsesTLS())
}

func checkAdminAddress(address string, anyHost bool) error {
	_, err := metrics.Resolve(address, anyHost)
	switch {
	case errors.Is(err, metrics.ErrInsecure):
		return fmt.Errorf("cluster: admin port: %w", &rpc.InsecureListenError{Address: address})
	case err != nil:
		return fmt.Errorf("%w: admin port: %w", config.ErrConfig, err)
	}
	return nil
}

// openWaitingAdmin opens the admin port of a node that may have to wait for others before it can start. It is alive but
// not ready. With TLS it may have no certificate yet, and then presents an untrusted one.
func (s *Store) openWaitingAdmin() (err error) {
	o := s.options
	if o.Admin == "" {
		return nil
	}
	if err := checkAdminAddress(o.Admin, o.Node.Insecure || s.TLS); err != nil {
		return err
	}
	var reason atomic.Pointer[string]
	reason.Store(new("the node is starting"))
	notify := o.Waiting
	o.Waiting = func(why string) {
		reason.Store(new("the node is waiting to join: " + why))
		if notify != nil {
			notify(why)
		}
	}
	options := metrics.Options{
		Listen: o.Admin, Insecure: o.Node.Insecure, Node: func() map[string]uint64 { return nil },
		Joining: func() string { return *reason.Load() },
	}
	if source := s.tls.source; s.TLS {
		if source == nil {
			if source, err = certs.Untrusted(); err != nil {
				return err
			}
		}
		deny := func(*tls.ConnectionState) error { return errors.New("the node has not joined its cluster yet") }
		options.TLS, options.MayRead, options.MayProfile = source.HTTP(), deny, deny
	}
	if o.Node.Network != nil {
		options.ListenFunc = o.Node.Network.Listen
	}
	if s.waitingAdmin, err = metrics.Open(options); err != nil {
		return fmt.Errorf("%w: %w", ErrAdminPort, err)
	}
	return nil
}

func (s *Store) closeWaitingAdmin() {
	if s.waitingAdmin != nil {
		_ = s.waitingAdmin.Close() // if the address stays in use, openAdmin says so
	}
}

// openAdmin opens the admin port, if one is configured.
func (n *RunningNode) openAdmin() (err error) {
	if n.process.Admin == "" {
		return nil
	}
	options := metrics.Options{
		Listen: n.process.Admin, Insecure: n.options.Insecure, Logger: n.options.Logger, Node: n.counters, Replicas: n.metricsReplicas,
		Restoring: n.rpc.Restoring, Joining: n.owner.joining, Latencies: n.latencies,
		Limit: func(listener net.Listener) net.Listener { return rpc.ShareBudget(listener, n.files, openfiles.Nodes) },
	}
	if n.certificates != nil {
		options.Expired = n.certificates.Expired
	}
	if n.adminUsesTLS() {
		options.TLS, options.MayRead, options.MayProfile = n.certificates.HTTP(), n.authorizeMetrics, n.authorizeProfile
	}
	if n.options.Network != nil {
		options.ListenFunc = n.options.Network.Listen
	}
	n.owner.closeWaitingAdmin()
	n.admin, err = metrics.Open(options)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrAdminPort, err)
	}
	return nil
}

// counters returns the node's counters, and the expiry and lifetime of its certificate.
func (n *RunningNode) counters() map[string]uint64 {
	counted := n.rpc.Counters()
	counted["dropped_lines.log"] = n.options.logQueue.Dropped()
	counted["backup_max_age_milliseconds"] = uint64(n.options.backupMaxAge.Milliseconds())
	if n.audit != nil {
		counted["dropped_lines.audit"] = n.audit.Queue().Dropped()
	}
	if n.certificates != nil {
		identity := n.certificates.Identity()
		counted["certificate_ends"], counted["certificate_lifetime"] = uint64(identity.Expires.Unix()), uint64(identity.Lifetime.Seconds())
	}
	return counted
}

// adminUsesTLS reports whether the admin port serves HTTPS. During a migration to TLS it keeps serving HTTP.
func (n *RunningNode) adminUsesTLS() bool {
	return n.certificates != nil && !config.AllowsPlaintext(n.process.TLS)
}

// authorizeMetrics allows any authenticated node or user to read the metrics.
func (n *RunningNode) authorizeMetrics(state *tls.ConnectionState) error {
	_, err := n.callerOf(state)
	return err
}

func (n *RunningNode) callerOf(state *tls.ConnectionState) (access.Identity, error) {
	cluster, err := n.clusterID()
	if err != nil {
		return access.Identity{}, err
	}
	who := n.certificates.Authenticate(state, cluster)
	if who.Kind == access.Stranger {
		return who, errors.New(who.Refusal)
	}
	return who, nil
}

// authorizeProfile allows only administrators to collect profiles, which expose the process's memory.
func (n *RunningNode) authorizeProfile(state *tls.ConnectionState) error {
	who, err := n.callerOf(state)
	if err != nil {
		return err
	}
	return n.guard.AuthorizeAdmin(who, "collect profiles")
}

// metricsReplicas returns the replicas for a request of metrics, or a health check.
func (n *RunningNode) metricsReplicas() []metrics.Replica {
	n.healthChecked.Store(true)
	var replicas []metrics.Replica
	for _, r := range n.local() {
		replica := r.hosted.Load()
		if replica == nil { // it is being added
			continue
		}
		replicas = append(replicas, metrics.Replica{
			Group: replica.Group, Replica: replica.Replica, Replicator: replica.Replicator,
			Describe: replica.Handler.Describe, Data: r.data.Probable(), Disk: replica.Disk,
			Condition: replica.CurrentCondition(),
		})
	}
	return replicas
}

// AdminAddr returns the address of the admin port, or "" if there is none.
func (n *RunningNode) AdminAddr() string {
	if n.admin == nil {
		return ""
	}
	return n.admin.Addr()
}
