package table

import (
	"errors"
	"fmt"
)

// Methods also return the errors of the clerk, of package keys and of the codec. A missing row is clerk.ErrNotFound.
var (
	// ErrDuplicate matches every *DuplicateError.
	ErrDuplicate = errors.New("table: duplicate key")
	// ErrIndexNotReady means that an index has not been built completely, or has been dropped.
	ErrIndexNotReady = errors.New("table: index is not ready")
	// ErrMismatch means that the program's definition does not match what the cluster stores. For example, the program
	// writes to a table without declaring one of its indexes, or reads a row that it cannot decode.
	ErrMismatch = errors.New("table: definition does not match the stored table")
	// ErrInvalid means that a definition, key, row or query is malformed.
	ErrInvalid = errors.New("table: invalid argument")
)

// DuplicateError means that another row has the same primary key, or the same values in a unique index.
type DuplicateError struct {
	// Table is the name of the table.
	Table string
	// Index is the name of the unique index, or "" for the primary key.
	Index string

	detail string // names the rows and the index
}

// Error names the rows and the index.
func (e *DuplicateError) Error() string { return fmt.Sprintf("%v: %s", ErrDuplicate, e.detail) }

// Unwrap returns ErrDuplicate.
func (*DuplicateError) Unwrap() error { return ErrDuplicate }
