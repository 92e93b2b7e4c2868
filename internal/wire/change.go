package wire

import (
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// WatchLimit begins the LimitName of a refusal because too many watch requests wait.
const WatchLimit = "watch requests"

// ChangePosition returns the position of a change; that of nil is before all changes.
func ChangePosition(change *pb.Change) txn.ChangePosition {
	return txn.ChangePosition{TS: txn.Timestamp(change.GetTimestamp()), Expired: change.GetExpired(), OID: string(change.GetOid())}
}
