package transport

import "errors"

// Errors of Transport and Group; use errors.Is.
var (
	// ErrClosed: the transport or the group is closed.
	ErrClosed = errors.New("transport: closed")
	// ErrOptions: Options or Local are invalid; the message names the field.
	ErrOptions = errors.New("transport: bad options")
	// ErrDuplicate: that replica is registered already.
	ErrDuplicate = errors.New("transport: replica registered twice")
	// ErrUnknownPeer: the replica's address is unknown, because it is not a member and has not been heard from.
	ErrUnknownPeer = errors.New("transport: no address for that replica")
	// ErrDamaged: a checkpoint arrived corrupt or incomplete. The part that was read must not be used.
	ErrDamaged = errors.New("transport: checkpoint damaged in transfer")
	// ErrCut: Options.Pass blocks this pair of replicas.
	ErrCut = errors.New("transport: cut off by the fault hook")
)
