package rpc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/server/datadir"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// raiseTimeout limits a RaiseFormat whose caller sets no timeout.
const raiseTimeout = 10 * time.Second

// Errors of Formats, in addition to those of the replicator.
var (
	// ErrFormat: the group or the directory cannot get this format.
	ErrFormat = errors.New("node: unsupported format")
	// ErrUnconfirmed: a member has not confirmed the format; the text names it.
	ErrUnconfirmed = errors.New("node: not every member has confirmed the format")
)

// Formats changes the format of a group's log and of the directories that hold it. No entry of a newer format may be in
// the log before all members have confirmed it.
type Formats interface {
	// Directory returns the format of this replica's data directory.
	Directory() uint32
	// Confirm gives the directory a format, durably. It is never lowered.
	Confirm(format uint32) error
	// Raise has all members confirm a format, and then gives it to the group's log. This replica must be the primary.
	Raise(ctx context.Context, format uint32) error
	// Reconfigure is the Replicator's, and refuses new members whose directories are older than this one.
	Reconfigure(ctx context.Context, change replication.Change) (replication.Report, error)
}

// errNoFormats: the replica was added without Formats.
var errNoFormats = fmt.Errorf("%w: this replica cannot be upgraded", ErrFormat)

// RaiseFormat gives a group's log a newer format. The result is in the response; the error is always nil.
func (a *adminServer) RaiseFormat(ctx context.Context, request *pb.RaiseFormatRequest) (*pb.RaiseFormatResponse, error) {
	hosted := a.node.replica(request.GetGroup())
	if hosted == nil {
		return &pb.RaiseFormatResponse{Error: toWireError(fmt.Errorf("%w: group %d", errUnknownGroup, request.GetGroup()))}, nil
	}
	err := errNoFormats
	if hosted.Formats != nil {
		ctx, cancel := context.WithTimeout(ctx, raiseTimeout)
		defer cancel()
		err = hosted.Formats.Raise(ctx, request.GetFormat())
	}
	if err != nil {
		return &pb.RaiseFormatResponse{Error: hosted.redirect(toWireError(err))}, nil
	}
	return &pb.RaiseFormatResponse{}, nil
}

// ConfirmFormat gives a format to the directory of the local replica. The result is in the response; the error is always
// nil.
func (a *adminServer) ConfirmFormat(_ context.Context, request *pb.ConfirmFormatRequest) (*pb.ConfirmFormatResponse, error) {
	err := errNoFormats
	switch hosted := a.node.replica(request.GetGroup()); {
	case hosted == nil:
		err = fmt.Errorf("%w: group %d", errUnknownGroup, request.GetGroup())
	case string(a.node.options.Cluster[:]) != string(request.GetCluster()):
		err = fmt.Errorf("%w: this node belongs to cluster %x", errInvalidMember, a.node.options.Cluster)
	case hosted.Replica != request.GetReplica() || hosted.Incarnation != request.GetIncarnation():
		err = fmt.Errorf("%w: this is replica %d of group %d in incarnation %d", errInvalidMember, hosted.Replica, hosted.Group, hosted.Incarnation)
	case hosted.Formats != nil:
		err = hosted.Formats.Confirm(request.GetFormat())
	}
	if err != nil {
		return &pb.ConfirmFormatResponse{Error: toWireError(err)}, nil
	}
	return &pb.ConfirmFormatResponse{}, nil
}

// directoryFormat returns the format of the replica's data directory.
func (r *Replica) directoryFormat() uint32 {
	if r.Formats == nil {
		return datadir.FormatFirst
	}
	return r.Formats.Directory()
}
