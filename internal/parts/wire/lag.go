package wire

import (
	"github.com/viewline/viewline/internal/base/pace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Lag returns the message of a lag, or nil if there is no lag.
func Lag(lag pace.Lag) *pb.TimestampLag {
	if lag == (pace.Lag{}) {
		return nil
	}
	return &pb.TimestampLag{Until: uint64(lag.Until), Millis: lag.Millis}
}

// ParseLag is the inverse of Lag.
func ParseLag(message *pb.TimestampLag) pace.Lag {
	return pace.Lag{Until: txn.Timestamp(message.GetUntil()), Millis: message.GetMillis()}
}
