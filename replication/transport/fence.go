package transport

import pb "github.com/viewline/viewline/proto/viewline/v1"

// versionFenced is the version that a fenced node sends. It has the same messages as Version, but 1.4.0 and older
// releases refuse it, so they receive no operation that they might misread.
//
// For 1.4.0: other nodes send Version. Afterwards, all can send this one.
const versionFenced = 3

// versioned is a handshake or a request for a checkpoint.
type versioned interface {
	GetVersion() uint32
	GetNewestVersion() uint32
}

// checkVersion returns a refusal unless this node accepts the sender of a message.
func (t *Transport) checkVersion(message versioned) error {
	if version := message.GetVersion(); version != Version && version != versionFenced {
		return refuse(refusedVersion, "unsupported wire version %d, expected %d or %d", version, Version, versionFenced)
	}
	if t.registry.Load().hello.GetVersion() == versionFenced && message.GetNewestVersion() < versionFenced {
		return refuse(refusedVersion, "this cluster was migrated to a newer log format, and admits no node of release "+
			"1.4.0 or older: stop that node, and start it with the release of the others")
	}
	return nil
}

// setVersion sets the versions in the handshake of a node with these replicas.
func setVersion(hello *pb.PeerHello, groups map[replicaKey]*Group) {
	hello.Version, hello.NewestVersion = Version, versionFenced
	for _, g := range groups {
		if g.local.Fenced {
			hello.Version = versionFenced
		}
	}
}
