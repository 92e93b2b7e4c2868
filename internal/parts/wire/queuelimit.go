package wire

import (
	"hash/crc32"
	"math"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ParkedLimit is the name of the limit on the requests of a stream that wait for other transactions.
const ParkedLimit = "waiting requests of a client"

// KeyHash returns an element of pb.ParkedRequests.KeyHashes.
func KeyHash(key string) uint32 { return crc32.ChecksumIEEE([]byte(key)) }

// QueueMillis returns pb.Request.QueueMillis for a request that may wait this long for its turn.
func QueueMillis(limit time.Duration) uint32 {
	return uint32(min(max(limit.Milliseconds(), 0)+1, math.MaxUint32))
}

// QueueLimit returns how long a request may wait for its turn, if it has a limit.
func QueueLimit(request *pb.Request) (limit time.Duration, limited bool) {
	millis := request.GetQueueMillis()
	return time.Duration(max(millis, 1)-1) * time.Millisecond, millis > 0
}

// The bits of pb.Request.RunFlags.
const (
	RunOptimistic = 1 << iota
	RunLastWait
	RunWroteNothing
	RunKeepsTurn
	RunWroteElsewhere
	RunIsManual
	RunIsCutShort
)
