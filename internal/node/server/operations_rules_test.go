package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// The rules of a joined cluster:
//
//  1. Any majority of intact directories serves (requireServes).
//  2. Only the registered process of a replica counts, and a copy exits for good (requireCopyExits).
//  3. A copy of data is deleted only when its replacement is current (checkCopies, checkSlots).
//  4. All views of a replica's health agree (looksHealthy, requireUnhealthy).
//  5. Every step finishes, or says what blocks it and how to resolve that (checkSteps, converge).

// observations is what a site remembers to check the rules.
type observations struct {
	copies map[copyID]*replicaCopy
	// steps has the time since which each step has been running.
	steps     map[manage.Step]time.Time
	lastFault time.Time
}

type copyID struct{ group, replica uint32 }

// replicaCopy is the directory of a replica, as last seen while it was open.
type replicaCopy struct {
	machine int
	// commit is its commit number, and memberCommit the last one that it had as a working member.
	commit, memberCommit replication.OpNumber
	membership           replication.Membership
	// largestPeer is the largest id in its last epoch as a member. Its replacement has a larger one.
	largestPeer replication.ReplicaID
}

// observe checks the rules that hold at all times. It returns the planner's status, or nil if that is unavailable.
func (s *site) observe() *manage.Status {
	s.checkCopies()
	ctx, cancel := context.WithTimeout(s.ctx, 500*time.Millisecond)
	defer cancel()
	status, err := s.client.Status(ctx)
	if err != nil {
		return nil
	}
	s.checkSteps(status)
	s.checkSlots(status)
	return status
}

func (s *site) checkCopies() {
	if s.copies == nil {
		s.copies = map[copyID]*replicaCopy{}
	}
	var deleted []copyID // before the update, so that the replacements are seen after the deletion
	for id, c := range s.copies {
		if _, err := os.Stat(filepath.Join(s.directory(c.machine), config.NodeName(id.group, id.replica))); err != nil {
			deleted = append(deleted, id)
		}
	}
	for i, n := range s.nodes {
		for _, r := range n.node.local() {
			if hosted := r.hosted.Load(); hosted != nil && hosted.Replicator.Status().Failure == nil {
				s.updateCopy(i, copyID{hosted.Group, hosted.Replica}, hosted.Replicator)
			}
		}
	}
	current := s.currentMap()
	if current == nil { // no node is connected; a later call checks the deletions
		return
	}
	for _, id := range deleted {
		gone := s.copies[id]
		delete(s.copies, id)
		if current.Members(id.group) == nil {
			continue
		}
		for _, m := range s.newestMembership(id.group).Members {
			require.NotEqual(s, id.replica, uint32(m.ID), "a member of group %d was deleted", id.group)
			if c := s.copies[copyID{id.group, uint32(m.ID)}]; c != nil && m.ID > gone.largestPeer {
				require.GreaterOrEqual(s, c.commit+commitSlack, gone.memberCommit,
					"%+v was deleted before replica %d was current", id, m.ID)
			}
		}
	}
}

// commitSlack allows for a replica that has stored operations, and stopped before it learned that they are committed.
const commitSlack = 8

func (s *site) updateCopy(machine int, id copyID, replicator replication.Replicator) {
	if s.copies[id] == nil {
		s.copies[id] = &replicaCopy{}
	}
	c, status := s.copies[id], replicator.Status()
	c.machine, c.commit = machine, max(c.commit, status.Commit, status.Op)
	if membership := replicator.(replication.Reconfigurer).Membership(); membership.Epoch >= c.membership.Epoch {
		c.membership = membership
	}
	isSelf := func(m replication.Member) bool { return uint32(m.ID) == id.replica }
	if status.Protocol == "normal" && slices.ContainsFunc(c.membership.Members, isSelf) {
		c.memberCommit, c.largestPeer = status.Commit, c.membership.LargestID
	}
}

func (s *site) newestMembership(group uint32) (newest replication.Membership) {
	for id, c := range s.copies {
		if id.group == group && c.membership.Epoch > newest.Epoch {
			newest = c.membership
		}
	}
	return newest
}

// forget forgets the copies on a machine, which the operator has erased or moved.
func (s *site) forget(machine int) {
	maps.DeleteFunc(s.copies, func(_ copyID, c *replicaCopy) bool { return c.machine == machine })
}

// currentMap returns the newest map that a node has.
func (s *site) currentMap() (newest *route.Map) {
	for _, n := range s.nodes {
		if router := n.node.router.connected(); router != nil &&
			(newest == nil || router.Map().Version > newest.Version) {
			newest = router.Map()
		}
	}
	return newest
}

func (s *site) checkSlots(status *manage.Status) {
	current := s.currentMap()
	for slot := uint16(0); current != nil && status.Expect == 0 && slot < txn.SlotCount; slot += 16 {
		shard := uint32(current.Owner(slot))
		require.GreaterOrEqual(s, len(current.Members(shard)), status.Policy.Replicas, "shard %d has slots", shard)
	}
}

// stepTimeout allows for new terms of the coordinator, each of which restarts the planner's timers.
const stepTimeout = 100 * time.Second

func (s *site) checkSteps(status *manage.Status) {
	running, calm := map[manage.Step]time.Time{}, time.Since(s.lastFault)
	for _, step := range status.Steps {
		switch step.State {
		case manage.Running:
			if running[step] = s.steps[step]; running[step].IsZero() {
				running[step] = time.Now()
			}
			require.Less(s, min(calm, time.Since(running[step])), stepTimeout,
				"a step neither ends nor says why: %+v", step)
		case manage.Blocked:
			require.Contains(s, step.Detail, "viewline ", "a blocked step names no command")
			alarm := strings.Contains(step.Detail, "majority") && calm > 15*time.Second
			require.False(s, alarm && s.assess().Health != operator.Down, "a false alarm: %+v", step)
		case manage.Queued:
		}
	}
	s.steps = running
}

// assess is viewline status.
func (s *site) assess() operator.Assessment {
	current := s.currentMap()
	if current == nil {
		return operator.Assessment{Health: operator.Down}
	}
	return operator.Assess(operator.Survey(s.ctx, groupsOfMap(current), s.dial()...))
}

// dial returns the options of an administrator's connections.
func (s *site) dial() []grpc.DialOption {
	if s.identity == "" {
		return DialThrough(s.network, "")
	}
	source, err := certs.Open(s.identity, slog.New(slog.DiscardHandler))
	require.NoError(s, err)
	return append(DialThrough(s.network, ""), grpc.WithTransportCredentials(source.Client(certs.ClientOptions{})))
}

func groupsOfMap(current *route.Map) (groups []operator.Group) {
	for _, id := range append([]txn.ShardID{route.CoordinatorGroup}, current.Shards()...) {
		group := operator.Group{ID: uint32(id)}
		for _, m := range current.Members(group.ID) {
			group.Members = append(group.Members, operator.Member(m))
		}
		groups = append(groups, group)
	}
	return groups
}

func (s *site) adminAddress(i int) string { return strings.Replace(s.address(i), ":7001", ":9101", 1) }

// unready returns the body of a node's /readyz if that fails, and otherwise "".
func (s *site) unready(i int) string {
	if body, ok := s.getAdmin(i, "/readyz"); !ok {
		return body
	}
	return ""
}

// getAdmin returns a page of a node's admin port or the error, and whether the request has succeeded.
func (s *site) getAdmin(i int, path string) (text string, ok bool) {
	client := http.Client{Timeout: time.Second, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // as a kubelet does
		DialContext: func(ctx context.Context, _, to string) (net.Conn, error) {
			return s.network.Dial(ctx, "", to)
		},
	}}
	scheme := "http://"
	if s.identity != "" {
		scheme = "https://"
	}
	response, err := client.Get(scheme + s.adminAddress(i) + path)
	if err != nil {
		return err.Error(), false
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return string(body), response.StatusCode == http.StatusOK
}

func (s *site) allReady() bool {
	return !slices.ContainsFunc(s.running(), func(i int) bool { return s.unready(i) != "" })
}

func (s *site) mayStop(i int) error {
	ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
	defer cancel()
	_, err := s.client.Stop(ctx, s.address(i), manage.ChangeOptions{DryRun: true})
	return err
}

// looksHealthy reports whether status, /readyz and nodes stop all say that every replica is healthy.
func (s *site) looksHealthy() bool {
	if s.assess().Health != operator.Healthy || !s.allReady() {
		return false
	}
	refusals := make([]error, len(s.nodes))
	var checks sync.WaitGroup // each waits for heartbeats
	for at, i := range s.running() {
		checks.Go(func() { refusals[at] = s.mayStop(i) })
	}
	checks.Wait()
	return errors.Join(refusals...) == nil
}

// requireUnhealthy checks that status, /readyz, nodes stop and the planner all know that the members on a node are not
// healthy, if it still has any.
func (s *site) requireUnhealthy(i int, reason string) {
	s.Helper()
	members := func(id uint32) (addresses []string) {
		for _, m := range s.currentMap().Members(id) {
			addresses = append(addresses, m.Address)
		}
		return addresses
	}
	for _, r := range s.nodes[i].node.local() {
		group := r.config.Group
		before := members(group)
		other := slices.IndexFunc(s.everyMachine(), func(j int) bool {
			return j != i && slices.Contains(before, s.address(j))
		})
		stop, status, sentence, unready := s.mayStop(other+1), s.observe(), s.assess().Sentence, s.unready(i)
		if s.pass(time.Second); status == nil || !slices.Contains(before, s.address(i)) ||
			!slices.Equal(before, members(group)) {
			continue
		}
		require.Error(s, stop, "group %d needs node %d", group, other+1)
		require.Contains(s, status.Incomplete, group)
		require.Contains(s, sentence, reason)
		require.Contains(s, unready, reason)
	}
}

// requireServes checks that a new client can write to every shard.
func (s *site) requireServes() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 30*time.Second)
	defer cancel()
	options := clerk.Options{
		Coordinators: s.addresses(s.running()...), Insecure: true, DialOptions: DialThrough(s.network, ""),
	}
	c, err := clerk.Dial(ctx, options)
	require.NoError(s, err, "nodes %v do not serve", s.running())
	defer c.Close()
	err = c.Update(ctx, func(tx *clerk.Txn) (err error) {
		for i := range 32 {
			err = errors.Join(err, tx.Put(fmt.Sprint("probe/", i), nil))
		}
		return err
	})
	require.NoError(s, err, "nodes %v do not serve", s.running())
}

// requireCopyExits starts the copy of a directory, and checks that it exits.
func (s *site) requireCopyExits(i int, meanwhile func()) {
	s.Helper()
	s.note("start the copy %d", i)
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		node, err := OpenStore(ctx, s.nodeOptions(i, s.everyMachine()...))
		if err == nil {
			err = node.Run(ctx, time.Second)
		}
		ended <- err
	}()
	meanwhile()
	require.ErrorIs(s, <-ended, ErrCannotJoin, "the copy does not exit")
}
