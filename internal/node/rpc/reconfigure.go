package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// reconfigureTimeout limits a Reconfigure call.
const reconfigureTimeout = 10 * time.Second

// membersMax is larger than the number of members of any group.
const membersMax = 64

var (
	errReconfigureUnsupported = errors.New("node: this backend does not support membership changes")
	errInvalidMember          = errors.New("node: invalid member")
)

// Membership returns the members of a group, as far as the local replica knows them. Failures are reported in the
// response; the error is always nil.
func (a *adminServer) Membership(_ context.Context, request *pb.MembershipRequest) (*pb.MembershipResponse, error) {
	replica, reconfigurer, err := a.reconfigurer(request.GetGroup())
	if err != nil {
		return &pb.MembershipResponse{Error: toWireError(err)}, nil
	}
	membership, status := reconfigurer.Membership(), replica.Replicator.Status()
	response := &pb.MembershipResponse{
		Epoch: membership.Epoch, LargestReplica: uint32(membership.LargestID), Cluster: a.node.options.Cluster[:], Placement: replica.Shared.Placement,
		Backend: status.Backend, Durability: status.Durability, Log: status.Log, Leases: replica.Shared.Leases,
		Self: &pb.GroupMember{
			Replica: replica.Replica, Address: a.node.Advertise(), Incarnation: replica.Incarnation, Witness: status.Role == replication.RoleWitness,
		},
	}
	response.DirectoryFormat, response.ActualDirectoryFormat = replica.directoryFormat()
	response.Fenced = replica.Fenced
	for _, member := range membership.Members {
		response.Members = append(response.Members, replica.describeMember(member))
	}
	return response, nil
}

// Reconfigure makes the local replica start a new epoch. The result is in the response; the error is always nil.
func (a *adminServer) Reconfigure(ctx context.Context, request *pb.ReconfigureRequest) (*pb.ReconfigureResponse, error) {
	if a.node.restoring.Load() { // a new member would lack the restore marker, and serve clients
		return &pb.ReconfigureResponse{Error: &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: "the cluster is being restored"}}, nil
	}
	replica, reconfigurer, err := a.reconfigurer(request.GetGroup())
	if err != nil {
		return &pb.ReconfigureResponse{Error: toWireError(err)}, nil
	}
	change := replication.Change{Epoch: request.GetEpoch(), DryRun: request.GetDryRun()}
	if change.Members, err = parseMembers(request.GetMembers()); err == nil && replica.Shared.CheckMembers != nil {
		err = replica.Shared.CheckMembers(change.Members)
	}
	if err != nil {
		return &pb.ReconfigureResponse{Error: &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: err.Error()}}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, reconfigureTimeout)
	defer cancel()
	reconfigure := reconfigurer.Reconfigure
	if replica.Formats != nil {
		reconfigure = replica.Formats.Reconfigure
	}
	report, err := reconfigure(ctx, change)
	response := &pb.ReconfigureResponse{Epoch: report.Epoch}
	for i := range report.Replicas {
		response.Replicas = append(response.Replicas, replica.describeReport(&report.Replicas[i]))
	}
	if err != nil {
		response.Error = replica.redirect(toWireError(err))
	}
	if message := a.duplicateLearnerError(request.GetGroup(), &report); message != "" && errors.Is(err, replication.ErrNewcomer) {
		response.Error = &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: message}
	}
	return response, nil
}

// duplicateLearnerError returns a message if several nodes were created with the id of one learner, so that one would mask the
// other. Otherwise it returns "".
func (a *adminServer) duplicateLearnerError(group uint32, report *replication.Report) string {
	for i := range report.Replicas {
		row := &report.Replicas[i]
		if addresses := a.node.transport.AddressesOf(group, uint32(row.ID)); row.Will && !row.Ready && len(addresses) > 1 {
			return fmt.Sprintf("the nodes at %s were all created as replica %d: stop all but one, remove their directories, and create them "+
				"again with distinct ids: viewline init --join GROUP --replica ID", strings.Join(addresses, " and "), row.ID)
		}
	}
	return ""
}

// reconfigurer returns the replica of a group and its interface for membership changes.
func (a *adminServer) reconfigurer(group uint32) (*Replica, replication.Reconfigurer, error) {
	replica := a.node.replica(group)
	if replica == nil {
		return nil, nil, fmt.Errorf("%w: group %d", errUnknownGroup, group)
	}
	reconfigurer, can := replica.Replicator.(replication.Reconfigurer)
	if !can {
		return nil, nil, errReconfigureUnsupported
	}
	return replica, reconfigurer, nil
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
	described.Address = cmp.Or(described.Address, r.AddressOf(member.ID))
	return described
}

func (r *Replica) describeReport(row *replication.ReplicaReport) *pb.ReplicaReport {
	return &pb.ReplicaReport{
		Member: r.describeMember(row.Member), Was: row.Was, Will: row.Will, Heard: row.Heard, Op: uint64(row.Op), Lag: row.Lag, Ready: row.Ready,
	}
}
