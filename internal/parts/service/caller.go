package service

// Caller identifies the sender of a request. The zero value has full access and no stream.
type Caller struct {
	Session  uint64 // unique among the streams of a node
	User     string // "" if the connection is not authenticated, or belongs to a node
	ReadOnly bool   // the user has no write grant
}
