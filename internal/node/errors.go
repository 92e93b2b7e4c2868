package node

import (
	"errors"
	"fmt"
)

// Errors of Open, AddReplica, Serve and Drain.
var (
	// ErrOptions: Options or a Replica are invalid; the text says why.
	ErrOptions = errors.New("node: bad options")
	// ErrDuplicate: the node already hosts a replica of that group.
	ErrDuplicate = errors.New("node: group hosted twice")
)

// Errors of FormatDirectory and OpenDirectory.
var (
	// ErrNotFormatted: the directory has no identity. Only an operator can set it up. A node must not do it by
	// itself, because a replica that has lost its disk has forgotten its promises to the group.
	ErrNotFormatted = errors.New("node: directory is not set up")
	// ErrNotEmpty: the directory has other files but no identity. It may belong to a replica whose identity file was
	// lost.
	ErrNotEmpty = errors.New("node: directory has files but no identity")
	// ErrInUse: another process, or another part of this one, has locked the directory.
	ErrInUse = errors.New("node: directory is in use")
	// ErrIdentity matches every error about the content of an identity file.
	ErrIdentity = errors.New("node: identity file damaged or unknown")
)

// InsecureListenError means that an address is reachable from other machines without any protection.
type InsecureListenError struct {
	Address string
}

// Error includes advice.
func (e *InsecureListenError) Error() string {
	return fmt.Sprintf("node: refusing to listen on %s: whoever reaches it may read and write everything; "+
		"listen on a loopback address, or set insecure if the network is closed to others", e.Address)
}

// IdentityError means that a directory belongs to another replica.
type IdentityError struct {
	Directory  string
	Field      string // cluster, group, replica or incarnation
	Want, Have string
}

// Error includes the directory and both values.
func (e *IdentityError) Error() string {
	return fmt.Sprintf("node: directory %s belongs to %s %s, not %s", e.Directory, e.Field, e.Have, e.Want)
}
