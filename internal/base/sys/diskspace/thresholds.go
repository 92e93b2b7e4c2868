package diskspace

const (
	// deletesPercent of the headroom is for deletes alone.
	deletesPercent = 75
	// Overwrites have 1/overwriteShare more space than the claims, which is enough to make a new base file worthwhile.
	overwriteShare = 8
	// The margin is 1/marginShare of the disk, and at most marginMax.
	marginShare = 32
	marginMax   = 256 << 20
)

// Claims are the needs of all shards on a disk.
type Claims struct {
	// CheckpointBytes are for the next checkpoint of each shard.
	CheckpointBytes uint64
	// TableBytes is the size of the largest store. One compaction must fit.
	TableBytes uint64
}

// Thresholds are amounts of free space. Below Full, a shard's data must not grow. Below Exhausted, it accepts only
// deletes.
type Thresholds struct{ Full, Exhausted uint64 }

// ThresholdsOf returns the thresholds of a shard on a disk of this size. One that has spilled also keeps the Headroom.
func ThresholdsOf(total uint64, claims Claims, spilled bool) Thresholds {
	needed := Reserved(total) + claims.CheckpointBytes + min(claims.TableBytes, headroomMin)
	t := Thresholds{Full: needed + needed/overwriteShare + Reserved(total), Exhausted: needed + Reserved(total)/2}
	if spilled {
		t.Full, t.Exhausted = max(t.Full, Headroom(total)), max(t.Exhausted, Headroom(total)*deletesPercent/100)
	}
	return t
}

// Margin returns the space above Thresholds.Full that background work leaves to the clients of a disk of this size.
func Margin(total uint64) uint64 { return min(total/marginShare, marginMax) }
