package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access/enroll"
	"github.com/viewline/viewline/internal/parts/roster"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ErrCannotJoin means that a node cannot be part of the cluster at its --join addresses. The message says why.
var ErrCannotJoin = errors.New("cluster: cannot join")

// refusalError is the coordinator's reason why a node must stop. It matches ErrCannotJoin without its text, which does not fit a
// node that was a member.
type refusalError string

func (e refusalError) Error() string { return "cluster: this node has stopped: " + string(e) }
func (refusalError) Unwrap() error   { return ErrCannotJoin }

const (
	// joinRetryInterval is the time between two rounds of probes.
	joinRetryInterval = 250 * time.Millisecond
	// joinAddressesMax limits StoreOptions.Join.
	joinAddressesMax = 256
)

// validateJoin checks the options for joining, and sorts the addresses.
func (o *StoreOptions) validateJoin() error {
	addresses := make([]string, len(o.Join))
	for i, address := range o.Join {
		if addresses[i] = strings.TrimSpace(address); config.CheckAddress(addresses[i]) != nil || isWildcard(addresses[i]) {
			return fmt.Errorf("%w: --join has %.300q, need the HOST:PORT of a node", rpc.ErrOptions, address)
		}
	}
	o.Join = slices.Compact(slices.Sorted(slices.Values(addresses)))
	switch minimum := int(config.MembersMin(o.Layout.Durability)); {
	case len(o.Join) > joinAddressesMax:
		return fmt.Errorf("%w: --join has %d addresses; the limit is %d", rpc.ErrOptions, len(o.Join), joinAddressesMax)
	case o.Expect != 0 && (o.Expect < 2 || o.Expect != len(o.Join)):
		return fmt.Errorf("%w: --expect is %d, but it must be the number of different --join addresses (%d), and at least 2", rpc.ErrOptions, o.Expect, len(o.Join))
	case len(o.Zone) > roster.ZoneBytesMax || !utf8.ValidString(o.Zone) || strings.ContainsFunc(o.Zone, unicode.IsControl):
		return fmt.Errorf("%w: --zone must be text of at most %d bytes", rpc.ErrOptions, roster.ZoneBytesMax)
	case o.ForRestore && len(o.Join) > 0:
		return fmt.Errorf("%w: --for-restore excludes --join: restore into one node, and let the others join afterwards", rpc.ErrOptions)
	case o.Layout.Validate() != nil:
		return o.Layout.Validate()
	case minimum > 1 && o.Expect < minimum && (o.Expect > 0 || len(o.Join) == 0):
		return fmt.Errorf("%w: durability %s needs %d replicas from the start: pass --join and --expect", rpc.ErrOptions, o.Layout.Durability, minimum)
	}
	return nil
}

func (o *StoreOptions) waiting(reason string) {
	if o.Waiting != nil {
		o.Waiting(reason)
	}
}

// zone returns the node's zone, which by default is its host.
func (s *Store) zone() string {
	host, _, _ := net.SplitHostPort(s.Address) // it has been checked
	return cmp.Or(s.options.Zone, host)
}

// firstJoin returns the record for a directory that has none: one that is empty, or has a store, or that init has created.
func (s *Store) firstJoin(ctx context.Context) (record *provision.Record, err error) {
	o := s.options
	configs, adopted, err := provision.ReplicasToAdopt(o.Directory, s.Address)
	if err != nil {
		return nil, err
	}
	if len(configs) == 0 {
		cluster, err := s.findCluster(ctx)
		if err != nil || cluster != "" {
			return provision.NewRecord(cluster, nil), err
		}
		if s.Created, err = provision.CreateStandalone(o.Directory, s.Address, false, o.Layout); err != nil {
			return nil, err
		}
		if configs, _, err = provision.ReplicasToAdopt(o.Directory, s.Address); err != nil {
			return nil, err
		}
	} else if err := cmp.Or(s.checkFilesTLS(configs), s.checkOthers(ctx, configs[0].Cluster, true)); err != nil {
		return nil, err
	}
	record = provision.NewRecord(configs[0].Cluster, configs)
	record.Adopted, record.Formed = adopted, o.Expect == 0 || adopted || provision.HasStarted(configs[0].Data)
	return record, nil
}

// findCluster waits until a --join address names its cluster. It returns "" if this node must found one.
func (s *Store) findCluster(ctx context.Context) (cluster string, err error) {
	o, founders := s.options, []string(nil)
	switch ca := s.tls.ca.Load(); {
	case ca != nil && len(o.Join) == 0:
		return "", fmt.Errorf("%w: this node has begun to join cluster %s, and must be started with --join", ErrCannotJoin, ca.Cluster)
	case ca != nil:
		return ca.Cluster, nil
	case len(o.Join) == 0:
		return "", nil
	case len(o.Join) == 1 && o.Join[0] == s.Address:
		return "", fmt.Errorf("%w: the directory is empty, and --join has only this node's address: add that of a running node; "+
			"a new cluster needs --expect, or a first start without --join", ErrCannotJoin)
	}
	if o.Expect > 0 && slices.Contains(o.Join, s.Address) {
		founders = o.Join
		options, failure := s.founderOptions()
		if failure != nil {
			return "", failure
		}
		bound, stop := s.listener.Addr().String(), serveAsFounder(s.listener, founders, options)
		defer func() {
			stop()
			if again := *o; err == nil {
				again.Listen = bound
				err = s.listen(&again)
			}
		}()
	}
	return s.awaitCluster(ctx, founders, "")
}

// awaitCluster probes until decideJoin has a result. own is the cluster to which the directory belongs, or "".
func (s *Store) awaitCluster(ctx context.Context, founders []string, own string) (string, error) {
	dialer := s.newProbeDialer()
	for logged := ""; ; env.Pause(ctx, joinRetryInterval) {
		results := s.probeOthers(ctx, dialer, &pb.ProbeRequest{Joiner: s.Address})
		cluster, waiting, err := decideJoin(s.Address, founders, results)
		if ctx.Err() != nil {
			return "", fmt.Errorf("cluster: %w: %s", ctxerr.Cause(ctx), cmp.Or(logged, waiting))
		}
		if cluster != "" && s.options.Token != nil {
			err = s.saveJoinCA(cmp.Or(own, cluster), results)
		}
		if err != nil || waiting == "" {
			return cluster, err
		}
		waiting = s.explainWait(waiting, results)
		if waiting != logged {
			s.options.waiting(waiting)
		}
		logged = waiting
	}
}

// decideJoin interprets a round of probes by an empty node. It returns the cluster to join, or what to wait for, or neither if the
// node must found a cluster. That requires all founders to be empty: after a majority, two wiped nodes would found a second
// cluster while the third, which has the data, restarts.
func decideJoin(self string, founders []string, results []probeResult) (cluster, waiting string, err error) {
	var first probeResult // that has a cluster
	var refusals, missing []string
	for _, r := range results {
		switch id := r.response.GetCluster(); {
		case status.Code(r.err) == codes.Unimplemented:
			refusals = append(refusals, r.address+": it runs a release that is too old for --join, or another program")
		case tlsRefusal(r.err) != "":
			refusals = append(refusals, r.address+": "+tlsRefusal(r.err))
		case errors.Is(r.err, enroll.ErrRetry):
			missing = append(missing, r.address+": "+r.err.Error())
		case r.err != nil:
			missing = append(missing, r.address+" does not respond"+silenceCause(r.err))
		case len(id) == 0 && !slices.Equal(r.response.GetFounders(), founders) && founders != nil:
			missing = append(missing, r.address+" has other --join addresses")
		case len(id) == 0:
		case first.response != nil && string(id) != string(first.response.GetCluster()):
			return "", "", fmt.Errorf("%w: the addresses belong to different clusters: %x at %s, and %x at %s",
				ErrCannotJoin, first.response.GetCluster(), first.address, id, r.address)
		case r.response.GetRefusal() != "":
			first, refusals = r, append(refusals, r.address+": "+r.response.GetRefusal())
		default:
			first, cluster = r, fmt.Sprintf("%x", id)
		}
	}
	switch {
	case cluster != "":
		return cluster, "", nil
	case len(refusals) > 0:
		return "", "", fmt.Errorf("%w through %s", ErrCannotJoin, refusals[0])
	case len(missing) > 0:
		return "", strings.Join(missing, ", "), nil
	case founders == nil:
		return "", "no --join address has a cluster yet, and this node (" + self + ") is not a founder", nil
	case founders[0] != self:
		return "", founders[0] + " has not founded the cluster yet", nil
	default:
		return "", "", nil
	}
}

// explainWait adds the likely cause to a reason from decideJoin.
func (s *Store) explainWait(reason string, results []probeResult) string {
	o := s.options
	cannotEnroll := func(r probeResult) bool { return errors.Is(r.err, enroll.ErrRetry) }
	isEmptyFounder := func(r probeResult) bool {
		return r.address == o.Join[0] && r.err == nil && len(r.response.GetCluster()) == 0
	}
	switch {
	case o.Expect == 0:
	case !slices.Contains(o.Join, s.Address):
		return fmt.Sprintf("this node's address %s is not in --join, so it can only join a running cluster; "+
			"if it is one of the first nodes, pass --advertise with its address as --join has it (%s)",
			s.Address, reason)
	case !slices.ContainsFunc(results, cannotEnroll):
	case o.Join[0] == s.Address || slices.ContainsFunc(results, isEmptyFounder):
		return reason + "; if the other nodes say that the cluster has not formed: " + lostFounderAdvice(o.Join[0])
	}
	return reason
}

// hasLostFounder reports whether no node knows that the cluster has formed, and the founder does not respond with its
// replica of the coordinator. Until the groups have grown, that is the only one.
func (a *agent) hasLostFounder(others []probeResult) bool {
	o := a.store.options
	if o.Expect == 0 || a.currentRecord().Formed ||
		o.Join[0] == a.store.Address && a.node.localOf(config.CoordinatorGroup) != nil {
		return false
	}
	return !slices.ContainsFunc(others, func(r probeResult) bool {
		isCoordinator := func(l *pb.ReplicaLocation) bool { return l.GetGroup() == config.CoordinatorGroup }
		return !r.response.GetForming() ||
			r.address == o.Join[0] && slices.ContainsFunc(r.response.GetLocations(), isCoordinator)
	})
}

func lostFounderAdvice(founder string) string {
	return "if its founder " + founder + " has lost its directory, " +
		"stop the nodes, empty all their directories, and start them again"
}

// checkCluster returns an error if the --join addresses lead only to other clusters. Unless strict is set, an address that does not
// respond may be of the right one: a single node that was set up again must not keep the others from restarting.
func checkCluster(own string, results []probeResult, strict bool) (err error) {
	for _, r := range results {
		switch id := fmt.Sprintf("%x", r.response.GetCluster()); {
		case id == own, id == "" && !strict:
			return nil
		case id != "":
			err = fmt.Errorf("%w: this directory belongs to cluster %s, but %s belongs to cluster %s: correct --join, or start with an empty directory",
				ErrCannotJoin, own, r.address, id)
		}
	}
	return err
}

// openManaged starts a node whose replicas the coordinator assigns. record is nil if the directory has none yet.
func (s *Store) openManaged(ctx context.Context, record *provision.Record) (err error) {
	o, first := s.options, record == nil
	if err := s.loadTLS(record); err != nil {
		return err
	}
	if first || s.tls.tokens && s.tls.source == nil {
		if err := s.openWaitingAdmin(); err != nil {
			return err
		}
		defer s.closeWaitingAdmin()
	}
	if first {
		record, err = s.firstJoin(ctx)
	} else {
		err = s.checkRestart(ctx, record)
	}
	if err != nil {
		return err
	}
	if err := s.recordStart(record, first); err != nil {
		return err
	}
	if len(o.Join) > 0 && !record.Joined {
		record.Joined = true
		if err := record.Write(o.Directory); err != nil {
			return err
		}
	}
	configs, err := s.recordedConfigs(record)
	if err != nil {
		return err
	}
	if err := s.prepareTLS(ctx, record, configs); err != nil {
		return err
	}
	s.record, s.Cluster, s.Node, s.Forming, o.Node.Listener = record, record.Cluster, record.Node, !record.Formed, s.listener
	if err := s.startNode(ctx, configs); err != nil {
		return err
	}
	if err := s.commitTLS(ctx, record); err != nil {
		return err
	}
	a := s.startAgent(record)
	ready := s.startTokenTasks(a)
	if len(configs) > 0 && !(first && a.isFounder()) && s.tls.created == nil { // the coordinator may need nodes that are started later
		return s.awaitSpace(ctx)
	}
	err = operator.Poll(ctx, func() error {
		select {
		case <-ready:
			return nil
		case cause := <-s.node.ended:
			return operator.Final{Err: cmp.Or(cause, errStopped)}
		default:
			return errors.Join(s.node.failure(), errors.New("cluster: the coordinator has not registered this node"))
		}
	})
	s.Forming = !a.currentRecord().Formed
	return err
}

// checkRestart returns an error if a node may not run from a directory that has a record.
func (s *Store) checkRestart(ctx context.Context, record *provision.Record) error {
	switch err := s.refuseCopy(ctx, record); {
	case err != nil:
		return err
	case len(s.options.Join) > 0:
		return s.checkOthers(ctx, record.Cluster, false)
	case record.Joined || !s.loopback && !s.tls.tokens: // a new cluster would have another CA, which nobody trusts
		return fmt.Errorf("%w: this node must be started with --join, "+
			"because this command would create a new cluster if the directory were lost", ErrCannotJoin)
	}
	return nil
}

// failure returns an operator.Final if a replica has stopped, and otherwise nil.
func (n *RunningNode) failure() error {
	for _, r := range n.local() {
		if hosted := r.hosted.Load(); hosted != nil && hosted.Replicator.Status().Failure != nil {
			return operator.Final{Err: fmt.Errorf("cluster: %s: %w", groupname.Label(r.config.Group), hosted.Replicator.Status().Failure)}
		}
	}
	return nil
}

// recordedConfigs returns the configurations of the recorded replicas, and completes interrupted deletions. A replica
// without its node.toml is lost, or partly deleted; the planner replaces it with one that has a new id.
func (s *Store) recordedConfigs(record *provision.Record) (configs []*config.NodeConfig, err error) {
	for _, replica := range record.Replicas {
		directory := replica.Directory(s.options.Directory)
		switch {
		case replica.Deleted && s.mustKeep(directory):
		case replica.Deleted:
			if err := os.RemoveAll(directory); err != nil {
				return nil, fmt.Errorf("cluster: %w", err)
			}
		case !datadir.Exists(directory, config.NodeFile):
			s.options.Node.Logger.Warn("a replica's directory or node.toml is missing; its group must replace it",
				"directory", directory)
		default:
			cfg, err := s.readConfig(filepath.Join(directory, config.NodeFile))
			if config.IsDiskError(err) { // the agent opens it later
				s.options.Node.Logger.Warn("cannot read a replica's node.toml; retrying", "error", err)
				continue
			} else if err != nil {
				return nil, err
			}
			if cfg.Cluster != record.Cluster || cfg.Group != replica.Group || cfg.Replica != replica.Replica {
				return nil, fmt.Errorf("%w: %s belongs to another replica or cluster", config.ErrConfig, directory)
			}
			configs = append(configs, cfg)
		}
	}
	return configs, nil
}

// processSettings implements owner. The files of a managed node keep the addresses with which they were created.
func (s *Store) processSettings(names []string, configs []*config.NodeConfig) (*config.ProcessSettings, error) {
	if !s.isManaged() {
		return config.MergeProcessSettings(names, configs)
	}
	if len(configs) == 0 {
		return s.withTLS(&config.ProcessSettings{Address: s.Address, Listen: s.Address, Admin: s.options.Admin}, nil), nil
	}
	current := make([]*config.NodeConfig, len(configs))
	for i, cfg := range configs {
		moved := *cfg
		moved.Own, moved.Listen, moved.Admin, moved.TLS = s.Address, "", cmp.Or(s.options.Admin, cfg.Admin), nil
		current[i] = &moved
	}
	process, err := config.MergeProcessSettings(names, current)
	if err != nil {
		return nil, err
	}
	return s.withTLS(process, configs), nil
}
