package service

// Caller identifies the sender of a request. The zero value has full access and no session.
type Caller struct {
	Session  uint64 // unique among the sessions of a node
	User     string // "" if the connection is not authenticated, or belongs to a node
	ReadOnly bool   // the user has no write grant
}
