package operator

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Errors of FindMembers and FetchMembership, in addition to context and network errors.
var (
	// ErrNoPrimary means that no serving primary was found.
	ErrNoPrimary = errors.New("operator: no serving primary")
	// ErrUnchangeable means that the group's backend does not support membership changes.
	ErrUnchangeable = errors.New("operator: the members of this group cannot be changed")
	// ErrClusterMismatch means that the node at a member's address belongs to another cluster.
	ErrClusterMismatch = errors.New("operator: the addresses belong to different clusters")
)

// roundsMax limits how often FindMembers continues with newly found members.
const roundsMax = 8

// EpochMember is a member of a group in one epoch.
type EpochMember struct {
	Replica uint32 `json:"replica"`
	Address string `json:"address"`
	// Incarnation is the incarnation of its data directory, starting at 1.
	Incarnation uint64 `json:"incarnation"`
	// Witness is set for a member that stores log entries and counts in quorums, but has no state machine.
	Witness bool `json:"witness"`
}

// Membership is the list of a group's members, as one replica knows it.
type Membership struct {
	Group   uint32        `json:"group"`
	Epoch   uint64        `json:"epoch"`
	Members []EpochMember `json:"members"` // ascending
	// Largest is the largest id that any member has ever had. New replicas get larger ones.
	Largest uint32 `json:"largest"`
	// Self is the responding replica, which may not be a member. The following fields are shared by all nodes of the group.
	Self       EpochMember `json:"self"`
	Cluster    string      `json:"cluster"`
	Placement  string      `json:"placement"`
	Backend    string      `json:"backend"`
	Durability string      `json:"durability"`
	Log        string      `json:"log"`
	Leases     bool        `json:"leases"`
	// Format is the format of the responding replica's data directory.
	Format uint32 `json:"format"`
	// MovesEnabled is set if that directory of a shard has enabled moves or, in Members, that of any member.
	MovesEnabled bool `json:"-"`
	// Fenced is set if that directory refuses older releases or, in Members, that of any member.
	Fenced bool `json:"-"`
}

// Member finds a member by its id.
func (m *Membership) Member(replica uint32) (EpochMember, bool) {
	at := slices.IndexFunc(m.Members, func(member EpochMember) bool { return member.Replica == replica })
	if at < 0 {
		return EpochMember{}, false
	}
	return m.Members[at], true
}

// AsGroup converts the membership to a Group.
func (m *Membership) AsGroup() Group {
	group := Group{ID: m.Group}
	for _, member := range m.Members {
		group.Members = append(group.Members, Member{Replica: member.Replica, Address: member.Address, Witness: member.Witness})
	}
	return group
}

// FetchMembership fetches a group's membership from the node at an address, with a timeout of 2 s. The error is an ErrNoReplica
// if the node has no replica of the group.
func FetchMembership(ctx context.Context, group uint32, address string, dial ...grpc.DialOption) (Membership, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := callAdmin(address, dial, func(client pb.AdminServiceClient) (*pb.MembershipResponse, error) {
		return client.Membership(ctx, &pb.MembershipRequest{Group: group})
	})
	switch {
	case err != nil:
		return Membership{}, err
	case response.GetError().GetCode() == pb.Code_CODE_UNKNOWN_GROUP:
		return Membership{}, fmt.Errorf("%w of group %d at %s", ErrNoReplica, group, address)
	case response.GetError().GetCode() == pb.Code_CODE_INVALID_ARGUMENT:
		return Membership{}, fmt.Errorf("%w: %s", ErrUnchangeable, response.GetError().GetMessage())
	case response.GetError() != nil:
		return Membership{}, fmt.Errorf("operator: %s: %s", address, response.GetError().GetMessage())
	}
	m := Membership{
		Group: group, Epoch: response.GetEpoch(), Largest: response.GetLargestReplica(), Self: readMember(response.GetSelf()),
		Cluster: hex.EncodeToString(response.GetCluster()), Placement: response.GetPlacement(), Backend: response.GetBackend(),
		Durability: response.GetDurability(), Log: response.GetLog(), Leases: response.GetLeases(), Fenced: response.GetFenced(),
	}
	m.Format, m.MovesEnabled = wire.ParseFormat(response.GetDirectoryFormat(), response.GetActualDirectoryFormat())
	for _, member := range response.GetMembers() {
		m.Members = append(m.Members, readMember(member))
	}
	return m, nil
}

func readMember(member *pb.GroupMember) EpochMember {
	return EpochMember{
		Replica: member.GetReplica(), Address: member.GetAddress(), Incarnation: member.GetIncarnation(), Witness: member.GetWitness(),
	}
}

// Members are the members of the newest epoch that was found, with their status.
type Members struct {
	Membership
	Replicas []Replica // ordered by id
	// Incarnations holds the incarnation of each replica that responded.
	Incarnations map[uint32]uint64
	// NewestFormat is the newest format of any member's data directory, and the minimum for a new replica.
	NewestFormat uint32
	// Primary is the serving primary, or 0.
	Primary uint32
}

// FindMembers discovers the members of a group. It queries the known replicas, then the members that they list, until no new
// ones appear, and returns the newest epoch. Without a serving primary the result may be outdated. It is an error if no replica
// responds.
func FindMembers(ctx context.Context, group Group, dial ...grpc.DialOption) (Members, error) {
	return findMembers(ctx, group, requestTimeout, dial)
}

// findMembers is FindMembers with a timeout for each round of requests.
func findMembers(ctx context.Context, group Group, timeout time.Duration, dial []grpc.DialOption) (Members, error) {
	found := memberSearch{group: group, responses: map[string]Membership{}, failures: map[string]error{}}
	for range roundsMax {
		if !found.queryNew(ctx, timeout, dial) {
			break
		}
	}
	newest, err := found.newest()
	if err != nil {
		return Members{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result := Members{Membership: newest, Incarnations: map[uint32]uint64{}}
	result.Replicas = Survey(ctx, []Group{found.reachableGroup(&newest)}, dial...)
	result.Primary = Assess(result.Replicas).Groups[0].Primary
	for _, r := range result.Replicas {
		if m, responded := found.responses[r.Address]; responded && m.Self.Replica == r.Replica {
			result.Incarnations[r.Replica] = m.Self.Incarnation
			result.NewestFormat = max(result.NewestFormat, m.Format)
			result.MovesEnabled = result.MovesEnabled || m.MovesEnabled
			result.Fenced = result.Fenced || m.Fenced
		}
	}
	return result, nil
}

// primaryAddress returns the address at which the primary responded, or "".
func (m *Members) primaryAddress() string {
	for i := range m.Replicas {
		if r := &m.Replicas[i]; r.Replica == m.Primary {
			return r.Address
		}
	}
	return ""
}

// AwaitMembers repeats FindMembers until a primary serves. If ctx ends first, the error is also an ErrNoPrimary.
func AwaitMembers(ctx context.Context, group Group, dial ...grpc.DialOption) (found Members, err error) {
	dial, release := withPool(dial)
	defer release()
	err = Poll(ctx, func() error {
		if found, err = findMembers(ctx, group, probeTimeout, dial); errors.Is(err, ErrUnchangeable) || errors.Is(err, ErrClusterMismatch) || errors.Is(err, ErrNoReplica) {
			return Final{err}
		}
		if err == nil && found.Primary == 0 {
			return fmt.Errorf("%w: %s", ErrNoPrimary, Assess(found.Replicas).Sentence)
		}
		return err
	})
	if err != nil && ctx.Err() != nil && !errors.Is(err, ErrNoPrimary) {
		err = fmt.Errorf("%w: %w", ErrNoPrimary, err)
	}
	return found, err
}

// memberSearch is the search for the newest epoch of a group.
type memberSearch struct {
	group     Group
	responses map[string]Membership // by address
	failures  map[string]error      // the failed requests, by address
}

// queryNew queries the known members that were not queried yet, and reports whether there were any.
func (s *memberSearch) queryNew(ctx context.Context, timeout time.Duration, dial []grpc.DialOption) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var addresses []string
	add := func(address string) {
		_, responded := s.responses[address]
		if address != "" && !responded && s.failures[address] == nil && !slices.Contains(addresses, address) && len(addresses) < concurrentRequestsMax {
			addresses = append(addresses, address)
		}
	}
	for _, member := range s.group.Members {
		add(member.Address)
	}
	for _, m := range s.responses {
		for _, member := range m.Members {
			add(member.Address)
		}
	}
	responses, failures := make([]Membership, len(addresses)), make([]error, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() { responses[i], failures[i] = FetchMembership(ctx, s.group.ID, address, dial...) })
	}
	wg.Wait()
	for i, address := range addresses {
		if failures[i] == nil {
			s.responses[address] = responses[i]
		} else {
			s.failures[address] = failures[i]
		}
	}
	return len(addresses) > 0
}

// newest returns the newest epoch. Addresses that it lacks are taken from the replicas whose configuration has
// them: the initial members of a group may know each other only through their configuration.
func (s *memberSearch) newest() (newest Membership, err error) {
	for address, m := range s.responses {
		if newest.Members != nil && m.Cluster != newest.Cluster {
			return Membership{}, fmt.Errorf("%w: %s is in cluster %s, %s is in %s", ErrClusterMismatch, address, m.Cluster, newest.Self.Address, newest.Cluster)
		}
		if newest.Members == nil || m.newer(&newest) {
			newest = m
		}
	}
	if newest.Members == nil {
		return Membership{}, s.noResponseError()
	}
	for i := range newest.Members {
		if member := &newest.Members[i]; member.Address == "" {
			for _, known := range s.group.Members {
				if known.Replica == member.Replica {
					member.Address = known.Address
				}
			}
		}
	}
	return newest, nil
}

// reachableGroup returns the members at their recorded addresses. A member that has moved, and does not respond there, gets the
// address at which it was found.
func (s *memberSearch) reachableGroup(newest *Membership) Group {
	group := newest.AsGroup()
	for i := range group.Members {
		member := &group.Members[i]
		recorded, _ := newest.Member(member.Replica)
		if m, responded := s.responses[member.Address]; responded && m.Self.Replica == member.Replica {
			continue
		}
		for _, address := range slices.Sorted(maps.Keys(s.responses)) {
			if self := s.responses[address].Self; self.Replica == recorded.Replica && self.Incarnation == recorded.Incarnation {
				member.Address = address
			}
		}
	}
	return group
}

// newer reports whether one membership takes precedence over another. Within an epoch, a member's response wins over a
// learner's: a learner knows only the members in its node.toml, which omit its own earlier incarnation.
func (m *Membership) newer(other *Membership) bool {
	switch {
	case m.Epoch != other.Epoch:
		return m.Epoch > other.Epoch
	case m.fromMember() != other.fromMember():
		return m.fromMember()
	default:
		return m.Self.Replica < other.Self.Replica
	}
}

// fromMember reports whether the response came from a current member, with its current incarnation.
func (m *Membership) fromMember() bool {
	member, present := m.Member(m.Self.Replica)
	return present && member.Incarnation == m.Self.Incarnation
}

// noResponseError returns the error when no replica of the group responded.
func (s *memberSearch) noResponseError() error {
	var reasons []string
	others := 0
	for _, address := range slices.Sorted(maps.Keys(s.failures)) {
		reason := s.failures[address]
		if errors.Is(reason, ErrUnchangeable) {
			return reason
		}
		if errors.Is(reason, ErrNoReplica) {
			others++
		}
		reasons = append(reasons, reason.Error())
	}
	why := ErrNoPrimary
	if others > 0 && others == len(reasons) {
		why = ErrNoReplica
	}
	return fmt.Errorf("%w: no replica of group %d responded (%s)", why, s.group.ID, strings.Join(reasons, "; "))
}
