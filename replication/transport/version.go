package transport

// versionUnfenced has the same messages as Version. Releases up to 1.4.0 know no other, and might misread an operation,
// so they are refused.
//
// For 1.5.0: its nodes send this version unless they have migrated, and announce Version as their newest.
const versionUnfenced = 2

// versioned is a handshake or a request for a checkpoint.
type versioned interface {
	GetVersion() uint32
	GetNewestVersion() uint32
}

// checkVersion returns a refusal unless the sender of a message speaks Version.
func checkVersion(message versioned) error {
	switch version := message.GetVersion(); {
	case version == Version, version == versionUnfenced && message.GetNewestVersion() == Version:
		return nil
	case version == versionUnfenced:
		return refuse(refusedVersion, "this cluster admits no node of release 1.4.0 or older: "+
			"stop that node, and start it with the release of the others")
	default:
		return refuse(refusedVersion, "unsupported wire version %d, expected %d", version, Version)
	}
}
