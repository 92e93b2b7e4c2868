package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
)

const (
	// sickDiskHold is the shortest duration of a sick disk. A VR primary serves for a while before its disk stops it.
	sickDiskHold = 5 * time.Second
	// sickLinkHold exceeds the time for which a node checks permissions without the coordinator.
	sickLinkHold = 12 * time.Second
)

// The causes that `viewline status` must name.
const (
	causeDisk        = "disk"
	causeCoordinator = "cannot reach the coordinator"
)

// sickSteps returns the steps in which a part is sick, while all processes run. The cluster must keep serving and name
// the cause. Afterwards it must become healthy without a command or a restart.
func sickSteps() []step {
	steps := []step{
		{"sick-link-both-ways", func(j *joinedRun, ctx context.Context) error { return j.outlastLink(ctx, true) }},
		{"sick-link-one-way", func(j *joinedRun, ctx context.Context) error { return j.outlastLink(ctx, false) }},
		{"sick-lookups", (*joinedRun).joinWithSlowLookups},
	}
	for _, kind := range sickDiskKinds() {
		take := func(j *joinedRun, ctx context.Context) error { return j.outlastDisk(ctx, kind) }
		steps = append(steps, step{kind, take})
	}
	return steps
}

// findSickFaults records and reports which of the requested sick parts this system cannot provide.
func (j *joinedRun) findSickFaults(ctx context.Context) {
	j.lacking = map[string]bool{}
	require := func(name string, kinds []string, check func() error) {
		if !slices.ContainsFunc(kinds, j.options.requests) {
			return
		}
		if err := check(); err != nil {
			j.say("%s: off; %v.", name, err)
			for _, kind := range kinds {
				j.lacking[kind] = true
			}
		}
	}
	need := func(available bool, what string) error {
		if available {
			return nil
		}
		return errors.New("they need " + what)
	}
	require("Sick disks", sickDiskKinds(), func() error {
		t, err := j.List()[0].trace(ctx, "--trace=none")
		if err != nil {
			return fmt.Errorf("they need strace, and permission to attach it (%w)", err)
		}
		return t.detach()
	})
	require("Sick reads", []string{"sick-reads-hang", "sick-reads-slow", "sick-reads-fail"},
		func() error { return need(j.options.Spill, "--spill") })
	require("Sick links and lookups", []string{"sick-link-both-ways", "sick-link-one-way", "sick-lookups"},
		func() error { return need(j.run.network.namespaces != nil, "network namespaces") })
	require("Slow lookups", []string{"sick-lookups"}, func() error { return checkPrivateResolver(ctx) })
}

// primaryOf returns the machine of a group's serving primary, or nil.
func (j *joinedRun) primaryOf(status *clusterStatus, group uint32) *machine {
	for _, g := range status.Assessment.Groups {
		for _, m := range j.List() {
			if g.Group == group && g.Primary != 0 && status.replicaOn(m, group) == g.Primary {
				return m
			}
		}
	}
	return nil
}

func (j *joinedRun) awaitPrimary(ctx context.Context, group uint32) (m *machine, err error) {
	err = j.awaitStatus(ctx, fmt.Sprintf("group %d has a primary", group), func(status *clusterStatus) error {
		if m = j.primaryOf(status, group); m == nil {
			return errors.New(status.Assessment.Sentence)
		}
		return nil
	})
	return m, err
}

// replicaOn returns a group's member on a machine, or 0.
func (s *clusterStatus) replicaOn(m *machine, group uint32) uint32 {
	for _, r := range s.Replicas {
		if r.Group == group && r.Address == m.Address {
			return r.Replica
		}
	}
	return 0
}

// checkNames returns an error unless a sentence of the verdict names a machine and then a cause, or the machine has no
// replicas.
func (s *clusterStatus) checkNames(m *machine, cause string) error {
	for sentence := range strings.SplitSeq(s.Assessment.Sentence, ". ") {
		if _, rest, named := strings.Cut(sentence, m.Address+" "); named && strings.Contains(rest, cause) {
			return nil
		}
	}
	if !s.hasMemberOn(m) {
		return nil
	}
	return errors.New(s.Assessment.Sentence)
}

// hasIOErrorOn reports whether a replica on a machine shows the error of a failing disk.
func (s *clusterStatus) hasIOErrorOn(m *machine) bool {
	return slices.ContainsFunc(s.Replicas, func(r operator.Replica) bool {
		return r.Address == m.Address && strings.Contains(r.Failure+r.Reason, syscall.EIO.Error())
	})
}

// outlastSickness checks that named accepts a status, and that the cluster still serves after a fault has lasted hold.
func (j *joinedRun) outlastSickness(ctx context.Context, hold time.Duration, named func(*clusterStatus) error) error {
	end := time.Now().Add(hold)
	limited, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	unnamed := j.awaitStatus(limited, "status names the cause", named)
	if err := env.Sleep(ctx, env.Machine(), time.Until(end)); err != nil {
		return err
	}
	return errors.Join(j.awaitServing(ctx), unnamed)
}

// outlastDisk gives a sick disk to a primary or to any machine. Reads come mostly from the primaries of shards.
func (j *joinedRun) outlastDisk(ctx context.Context, kind string) (err error) {
	m, groups := j.anyMachine(), append([]uint32{cluster.CoordinatorGroup}, j.shards...)
	at := j.random.IntN(len(groups) + 1)
	if matches(kind, "sick-reads") {
		at = 1 + j.random.IntN(len(j.shards))
	}
	if at < len(groups) {
		if m, err = j.awaitPrimary(ctx, groups[at]); err != nil {
			return err
		}
	}
	j.note("%s: %s", m.name, kind)
	t, err := m.sicken(ctx, kind)
	if err != nil {
		return err
	}
	began := time.Now()
	err = j.outlastSickness(ctx, sickDiskHold, func(status *clusterStatus) error {
		if time.Since(began) > sickDiskHold && !t.hasStruck() {
			j.note("%s: made no such call", m.name)
			return nil
		}
		if status.hasIOErrorOn(m) {
			return nil
		}
		return status.checkNames(m, causeDisk)
	})
	j.note("%s: healed", m.name)
	return errors.Join(err, t.detach())
}

// outlastLink drops the packets between two machines. If one of them has the coordinator's primary, status must name
// the other. Any other link may be unused.
func (j *joinedRun) outlastLink(ctx context.Context, bothWays bool) error {
	order := j.random.Perm(len(j.List()))
	from, to := j.List()[order[0]], j.List()[order[1]]
	if j.random.IntN(2) == 0 { // the links of the coordinator's primary matter most
		primary, err := j.awaitPrimary(ctx, cluster.CoordinatorGroup)
		if err != nil {
			return err
		}
		if primary != to {
			from = primary
		}
	}
	links := []link{{from.id, to.id}}
	if bothWays {
		links = append(links, links[0].reverse())
	}
	j.note("drop packets from %s to %s (both ways: %v)", from.name, to.name, bothWays)
	err := j.run.network.drop(links...)
	if err == nil {
		err = j.outlastSickness(ctx, sickLinkHold, func(status *clusterStatus) error {
			switch j.primaryOf(status, cluster.CoordinatorGroup) {
			case nil:
				return errors.New(status.Assessment.Sentence)
			case from:
				return status.checkNames(to, causeCoordinator)
			case to:
				return status.checkNames(from, causeCoordinator)
			default:
				return nil
			}
		})
	}
	j.note("the link is healed")
	return errors.Join(err, j.run.network.heal())
}
