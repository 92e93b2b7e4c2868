package callopt

import (
	"context"

	"github.com/viewline/viewline/txn"
)

// Version describes the last change of a key that a transaction has read.
type Version struct {
	// At is the timestamp of the write, deletion or expiry. It is 0 for an absent key of which the shard has no record.
	At      txn.Timestamp
	Expires txn.Timestamp // 0: never
}

type versionsKey struct{}

// WithVersions returns a context in which Txn.GetMultiForUpdate stores the version of each key in versions, which must
// have one element for each. The commit then also fails if an absent key has been created and deleted again, which an
// ordinary read tolerates. The transaction must not have written the keys, or use consistent reads.
func WithVersions(ctx context.Context, versions []Version) context.Context {
	return context.WithValue(ctx, versionsKey{}, versions)
}

// VersionsOf returns the slice that was passed to WithVersions, or nil.
func VersionsOf(ctx context.Context) []Version {
	versions, _ := ctx.Value(versionsKey{}).([]Version)
	return versions
}
