package service

import "github.com/viewline/viewline/txn"

// Caller identifies the sender of a request. The zero value has full access and no stream.
type Caller struct {
	Session  uint64 // unique among the streams of a node
	User     string // "" if the connection is not authenticated, or belongs to a node
	ReadOnly bool   // the user has no write grant
	// Parker is nil unless the sender can be told that the request waits.
	Parker Parker
}

// Parker belongs to one request.
type Parker interface {
	// Park notes that the request waits for its turn at a key, or for a decision if that is "". Its sender then need
	// not count it as load. Park returns an error if too many of the sender's requests wait. It does not block.
	Park(key string) *txn.LimitError
}
