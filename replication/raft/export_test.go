package raft

// OpenUnsynced is OpenStorage without fsyncs, for tests that kill replicas but simulate no power loss. With all
// replicas on one busy disk an fsync may take a second, and an election needs four.
func OpenUnsynced(directory string, durability Durability) (*Storage, error) {
	return openStorage(directory, durability, true)
}
