package table

import "errors"

// Methods also return the errors of the clerk, of package keys and of the codec. A missing row is clerk.ErrNotFound.
var (
	// ErrDuplicate means that another row has the same primary key, or the same values in a unique index.
	ErrDuplicate = errors.New("table: duplicate key")
	// ErrIndexNotReady means that an index has not been built completely, or has been dropped.
	ErrIndexNotReady = errors.New("table: index is not ready")
	// ErrMismatch means that the program's definition does not match what the cluster stores. For example, the program
	// writes to a table without declaring one of its indexes, or reads a row that decodes to another primary key.
	ErrMismatch = errors.New("table: definition does not match the stored table")
	// ErrInvalid means that a definition, key, row or query is malformed.
	ErrInvalid = errors.New("table: invalid argument")
)
