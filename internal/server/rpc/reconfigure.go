package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// reconfigureTimeout limits a Reconfigure whose caller sets no timeout.
const reconfigureTimeout = 10 * time.Second

// membersMax is larger than the number of members of any group.
const membersMax = 64

var (
	// errNoReconfigurations: the backend does not support it.
	errReconfigureUnsupported = errors.New("node: this backend does not support membership changes")
	// errMember: a request describes an invalid member.
	errInvalidMember = errors.New("node: invalid member")
)

// Membership returns the members of a group, as far as the local replica knows them. Failures are reported in the
// response; the error is always nil.
func (a *adminServer) Membership(_ context.Context, request *pb.MembershipRequest) (*pb.MembershipResponse, error) {
	hosted, changing, err := a.reconfigurer(request.GetGroup())
	if err != nil {
		return &pb.MembershipResponse{Error: toWireError(err)}, nil
	}
	membership, status := changing.Membership(), hosted.Replicator.Status()
	response := &pb.MembershipResponse{
		Epoch: membership.Epoch, LargestReplica: uint32(membership.LargestID), Cluster: a.node.options.Cluster[:], Placement: hosted.Shared.Placement,
		Backend: status.Backend, Durability: status.Durability, Log: status.Log, Leases: hosted.Shared.Leases, DirectoryFormat: hosted.directoryFormat(),
		Self: &pb.GroupMember{
			Replica: hosted.Replica, Address: a.node.Advertise(), Incarnation: hosted.Incarnation, Witness: status.Role == replication.RoleWitness,
		},
	}
	for _, member := range membership.Members {
		response.Members = append(response.Members, hosted.describeMember(member))
	}
	return response, nil
}

// Reconfigure makes the local replica start a new epoch. The result is in the response; the error is always nil.
func (a *adminServer) Reconfigure(ctx context.Context, request *pb.ReconfigureRequest) (*pb.ReconfigureResponse, error) {
	if a.node.restoring.Load() { // the nodes of new members would serve everybody
		return &pb.ReconfigureResponse{Error: &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: "the cluster is being restored"}}, nil
	}
	hosted, changing, err := a.reconfigurer(request.GetGroup())
	if err != nil {
		return &pb.ReconfigureResponse{Error: toWireError(err)}, nil
	}
	change := replication.Change{Epoch: request.GetEpoch(), DryRun: request.GetDryRun()}
	if change.Members, err = parseMembers(request.GetMembers()); err == nil && hosted.Shared.CheckMembers != nil {
		err = hosted.Shared.CheckMembers(change.Members)
	}
	if err != nil {
		return &pb.ReconfigureResponse{Error: &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: err.Error()}}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, reconfigureTimeout)
	defer cancel()
	reconfigure := changing.Reconfigure
	if hosted.Formats != nil {
		reconfigure = hosted.Formats.Reconfigure
	}
	report, err := reconfigure(ctx, change)
	response := &pb.ReconfigureResponse{Epoch: report.Epoch}
	for i := range report.Replicas {
		response.Replicas = append(response.Replicas, hosted.describeReport(&report.Replicas[i]))
	}
	if err != nil {
		response.Error = hosted.redirect(toWireError(err))
	}
	if twin := a.duplicateLearnerError(request.GetGroup(), &report); twin != "" && errors.Is(err, replication.ErrNewcomer) {
		response.Error = &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: twin}
	}
	return response, nil
}

// duplicateLearnerError returns a message if several nodes were set up with the id of one new replica, because one of them would
// hide the other. Otherwise it returns "".
func (a *adminServer) duplicateLearnerError(group uint32, report *replication.Report) string {
	for i := range report.Replicas {
		row := &report.Replicas[i]
		if speakers := a.node.transport.SpeakersOf(group, uint32(row.ID)); row.Will && !row.Ready && len(speakers) > 1 {
			return fmt.Sprintf("the nodes at %s were all created as replica %d: stop all but one, remove their directories, and create them "+
				"again with distinct ids: viewline init --join GROUP --replica ID", strings.Join(speakers, " and "), row.ID)
		}
	}
	return ""
}

// reconfigurer returns the replica of a group and its interface for membership changes.
func (a *adminServer) reconfigurer(group uint32) (*Replica, replication.Reconfigurer, error) {
	hosted := a.node.replica(group)
	if hosted == nil {
		return nil, nil, fmt.Errorf("%w: group %d", errUnknownGroup, group)
	}
	changing, can := hosted.Replicator.(replication.Reconfigurer)
	if !can {
		return nil, nil, errReconfigureUnsupported
	}
	return hosted, changing, nil
}

// parseMembers converts members from the wire format, in which the first incarnation is 1.
func parseMembers(asked []*pb.GroupMember) ([]replication.Member, error) {
	if len(asked) > membersMax {
		return nil, fmt.Errorf("%w: too many members (%d)", errInvalidMember, len(asked))
	}
	var members []replication.Member
	for _, member := range asked {
		if member.GetReplica() == 0 || member.GetIncarnation() == 0 {
			return nil, fmt.Errorf("%w: replica %d, incarnation %d: both must be at least 1", errInvalidMember, member.GetReplica(), member.GetIncarnation())
		}
		members = append(members, replication.Member{
			ID: replication.ReplicaID(member.GetReplica()), Incarnation: member.GetIncarnation() - 1, Witness: member.GetWitness(), Address: member.GetAddress(),
		})
	}
	return members, nil
}

// describeMember converts a member to the wire format. If the membership has no address, the configured one is
// used.
func (r *Replica) describeMember(member replication.Member) *pb.GroupMember {
	described := &pb.GroupMember{
		Replica: uint32(member.ID), Address: member.Address, Incarnation: member.Incarnation + 1, Witness: member.Witness,
	}
	if described.Address == "" {
		described.Address = r.AddressOf(member.ID)
	}
	return described
}

func (r *Replica) describeReport(row *replication.ReplicaReport) *pb.ReplicaReport {
	return &pb.ReplicaReport{
		Member: r.describeMember(row.Member), Was: row.Was, Will: row.Will, Heard: row.Heard, Op: uint64(row.Op), Lag: row.Lag, Ready: row.Ready,
	}
}
