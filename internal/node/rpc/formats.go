package rpc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// raiseTimeout limits a RaiseFormat call.
const raiseTimeout = 10 * time.Second

// Errors of Formats, in addition to those of the replicator.
var (
	// ErrFormat means that the group or the directory does not support the format.
	ErrFormat = errors.New("node: unsupported format")
	// ErrUnconfirmed means that a member, which the message names, has not confirmed the format.
	ErrUnconfirmed = errors.New("node: not every member has confirmed the format")
)

// Formats upgrades the format of a group's log and of its members' directories. An entry in a new format may enter the log only
// after every member has confirmed that format.
type Formats interface {
	// Directory returns the format of this replica's data directory.
	Directory() uint32
	// MovesEnabled reports whether the directory is a shard's, and has confirmed datadir.FormatMoves.
	MovesEnabled() bool
	// Confirm durably raises the directory's format. It never lowers it.
	Confirm(format uint32) error
	// Raise makes all members confirm a format, and then upgrades the log to it. This replica must be the primary.
	Raise(ctx context.Context, format uint32) error
	// Reconfigure wraps the Replicator's Reconfigure. It rejects new members whose directories have an older format than this
	// one.
	Reconfigure(ctx context.Context, change replication.Change) (replication.Report, error)
}

// errNoFormats is returned for a replica without Formats.
var errNoFormats = fmt.Errorf("%w: this replica cannot be upgraded", ErrFormat)

// RaiseFormat upgrades the format of a group's log. Failures are reported in the response; the error is always nil.
func (a *adminServer) RaiseFormat(ctx context.Context, request *pb.RaiseFormatRequest) (*pb.RaiseFormatResponse, error) {
	replica := a.node.replica(request.GetGroup())
	if replica == nil {
		return &pb.RaiseFormatResponse{Error: toWireError(fmt.Errorf("%w: group %d", errUnknownGroup, request.GetGroup()))}, nil
	}
	err := errNoFormats
	if replica.Formats != nil {
		ctx, cancel := context.WithTimeout(ctx, raiseTimeout)
		defer cancel()
		err = replica.Formats.Raise(ctx, request.GetFormat())
	}
	if err != nil {
		return &pb.RaiseFormatResponse{Error: replica.redirect(toWireError(err))}, nil
	}
	return &pb.RaiseFormatResponse{}, nil
}

// ConfirmFormat raises the format of the local replica's directory. Failures are reported in the response; the error is always
// nil.
func (a *adminServer) ConfirmFormat(_ context.Context, request *pb.ConfirmFormatRequest) (*pb.ConfirmFormatResponse, error) {
	err := errNoFormats
	switch replica := a.node.replica(request.GetGroup()); {
	case replica == nil:
		err = fmt.Errorf("%w: group %d", errUnknownGroup, request.GetGroup())
	case string(a.node.options.Cluster[:]) != string(request.GetCluster()):
		err = fmt.Errorf("%w: this node belongs to cluster %x", errInvalidMember, a.node.options.Cluster)
	case replica.Replica != request.GetReplica() || replica.Incarnation != request.GetIncarnation():
		err = fmt.Errorf("%w: this is replica %d of group %d in incarnation %d", errInvalidMember, replica.Replica, replica.Group, replica.Incarnation)
	case replica.Formats != nil:
		err = replica.Formats.Confirm(request.GetFormat())
	}
	if err != nil {
		return &pb.ConfirmFormatResponse{Error: toWireError(err)}, nil
	}
	return &pb.ConfirmFormatResponse{}, nil
}

// directoryFormat returns the format of the replica's data directory, as wire.ParseFormat expects it.
func (r *Replica) directoryFormat() (reported, actual uint32) {
	switch {
	case r.Formats == nil:
		return datadir.FormatFirst, 0
	case r.Group == datadir.CoordinatorGroup:
		return r.Formats.Directory(), 0
	}
	actual = r.Formats.Directory()
	return wire.ShardFormat(actual, r.Formats.MovesEnabled()), actual
}
