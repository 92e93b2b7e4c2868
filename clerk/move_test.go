package clerk

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// moving fakes a move of all slots of shard 2 to shard 1. The source returns one short page, and then refuses. By then the target
// is further ahead. Key i was written at timestamp i+2.
type moving struct {
	keys     []string
	owners   []uint32 // of each key before the move
	share    uint64   // of the target before the move
	released bool
}

// movingMark is the resolved timestamp of a shard that has returned all its changes.
const movingMark = 1000

func (m *moving) answer(request *pb.Request) *pb.Response {
	shard, scan, watch, size := request.GetGroup(), request.GetScan(), request.GetWatch(), 20
	if shard == 2 {
		if m.released {
			return refuse(pb.Code_CODE_WRONG_SHARD)(request)
		}
		m.released, size = true, 3
	}
	moved := shard == 1 && scan.GetShare()+watch.GetShare() != m.share
	var changes []*pb.Change
	for i, key := range m.keys {
		if ts := uint64(i + 2); (moved || m.owners[i] == shard) && key >= string(scan.GetFrom()) && ts > watch.GetAfter() {
			changes = append(changes, &pb.Change{Timestamp: ts, Oid: []byte(key)})
		}
	}
	keys, page := &pb.ScanResponse{}, &pb.WatchResponse{Mark: movingMark, Changes: changes}
	if len(changes) > size {
		keys.More, keys.Next = true, changes[size].GetOid()
		page.Mark, page.Changes = changes[size-1].GetTimestamp(), changes[:size]
	}
	var entries []wire.PageEntry
	for _, change := range page.GetChanges() {
		entries = append(entries, wire.PageEntry{OID: string(change.GetOid())})
	}
	keys.Packed = pack(entries, scan.GetNamesOnly())
	switch {
	case scan != nil:
		return &pb.Response{Body: &pb.Response_Scan{Scan: keys}}
	case watch.GetAfter() < movingMark:
		return &pb.Response{Body: &pb.Response_Watch{Watch: page}}
	default:
		return nil // a long poll
	}
}

// missesKeysInAMove reports whether a read fails to return each key once and in order. The map changes at its first result.
func missesKeysInAMove(t *testing.T, omitted omit.Set, read func(t *testing.T, c *Clerk, found func(key string))) (misses bool) {
	synctest.Test(t, func(t *testing.T) {
		m := &moving{}
		f := &fake{shard: m.answer, maps: make(chan *pb.ShardMap, 1), last: movingMark}
		f.maps <- halves()
		c := dialFake(t, f)
		omitted.Apply(c)
		time.Sleep(time.Second)
		m.share = c.router.Map().Share(1)
		for i := range 60 {
			key := fmt.Sprintf("%02d", i)
			m.keys, m.owners = append(m.keys, key), append(m.owners, c.ShardOf(key))
		}
		var got []string
		read(t, c, func(key string) {
			if got = append(got, key); len(got) == 1 {
				f.maps <- mapOf(3, 1)
			}
		})
		misses = !slices.Equal(m.keys, got)
	})
	return misses
}

func TestAScanContinuesAtAllShardsAfterAMove(t *testing.T) {
	scan := func(t *testing.T, c *Clerk, found func(string)) {
		require.NoError(t, c.View(t.Context(), func(s *Snapshot) error {
			for object, err := range s.Scan(t.Context(), Range{}, ScanOptions{KeysOnly: true}) {
				require.NoError(t, err)
				found(object.OID)
			}
			return nil
		}))
	}
	require.False(t, missesKeysInAMove(t, "", scan))
	require.Equal(t, omit.Enabled, missesKeysInAMove(t, omit.Of("clerk.RuleRescan"), scan))
}

// The fake shards also send their keys, as those of 1.4.0 do.
func TestACountBeginsAgainAfterAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, f := &moving{}, &fake{maps: make(chan *pb.ShardMap, 1), last: movingMark}
		f.shard = func(request *pb.Request) *pb.Response {
			if request.GetGroup() == 2 && !m.released {
				assert.True(t, request.GetScan().GetCountOnly())
				f.maps <- mapOf(3, 1)
			}
			return m.answer(request)
		}
		f.maps <- halves()
		c := dialFake(t, f)
		time.Sleep(time.Second)
		m.share = c.router.Map().Share(1)
		for i := range 60 {
			key := fmt.Sprintf("%02d", i)
			m.keys = append(m.keys, key)
			m.owners = append(m.owners, c.ShardOf(key))
		}
		count, err := DoView(t.Context(), c, func(s *Snapshot) (int, error) {
			return s.Count(t.Context(), Range{To: "a"})
		})
		require.NoError(t, err)
		require.Equal(t, len(m.keys), count)
	})
}

func TestAWatchContinuesAtAllShardsAfterAMove(t *testing.T) {
	watch := func(t *testing.T, c *Clerk, found func(string)) {
		for event, err := range c.Watch(t.Context(), 1, WatchOptions{Marks: true, StallTimeout: time.Minute}, Range{}) {
			if require.NoError(t, err); event.OID != "" {
				found(event.OID)
			} else if event.Mark == movingMark {
				return
			}
		}
	}
	require.False(t, missesKeysInAMove(t, "", watch))
	require.Equal(t, omit.Enabled, missesKeysInAMove(t, omit.Of("clerk.RuleRewatch"), watch))
}

// The source refuses the request for the mark, and the target responds only to a request that asks for one.
func TestARequestedMarkOutlastsAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{maps: make(chan *pb.ShardMap, 1), last: movingMark}
		f.shard = func(request *pb.Request) *pb.Response {
			switch reach := request.GetWatch().GetReach(); {
			case reach == 0:
				return nil
			case request.GetGroup() == 2 && reach > movingMark:
				return refuse(pb.Code_CODE_WRONG_SHARD)(request)
			default:
				return &pb.Response{Body: &pb.Response_Watch{Watch: &pb.WatchResponse{Mark: reach}}}
			}
		}
		f.maps <- halves()
		c := dialFake(t, f)
		time.Sleep(time.Second)
		var requested txn.Timestamp
		for event, err := range c.Watch(t.Context(), 1, WatchOptions{Marks: true, StallTimeout: time.Minute}, Range{}) {
			require.NoError(t, err)
			if requested == 0 {
				requested, err = c.RequestMark(t.Context(), Range{})
				require.NoError(t, err)
				f.maps <- mapOf(3, 1)
			}
			if event.Mark >= requested {
				break
			}
		}
	})
}
