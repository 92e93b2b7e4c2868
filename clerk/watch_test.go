package clerk

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// changing fakes two shards with constant writes. Their resolved timestamps lag arbitrarily, their pages are small, and
// many requests fail.
type changing struct {
	random  *rand.Rand
	names   [3][]string
	last    uint64
	changes [3][]*pb.Change
	marks   [3]uint64
}

func (c *changing) change() {
	c.last += uint64(1 + c.random.IntN(3))
	for shard := range 3 {
		for _, name := range c.names[shard] {
			if c.random.IntN(4) == 0 {
				c.changes[shard] = append(c.changes[shard], &pb.Change{Timestamp: c.last, Oid: []byte(name), Present: c.random.IntN(3) > 0})
			}
		}
	}
}

func (c *changing) answer(request *pb.Request) *pb.Response {
	if c.random.IntN(5) == 0 {
		return refuse([]pb.Code{pb.Code_CODE_UNAVAILABLE, pb.Code_CODE_DEADLINE, pb.Code_CODE_OVERLOADED}[c.random.IntN(3)])(request)
	}
	if c.random.IntN(3) == 0 {
		c.change()
	}
	watch, mark := request.GetWatch(), &c.marks[request.GetGroup()]
	c.last = max(c.last, watch.GetReach()) // nothing changes at a closed timestamp
	*mark = max(*mark, watch.GetReach(), c.last-min(c.last, c.random.Uint64N(20)))
	page := &pb.WatchResponse{Mark: max(*mark, watch.GetAfter())}
	for _, change := range c.changes[request.GetGroup()] {
		ts, last := change.GetTimestamp(), len(page.GetChanges())-1
		if last > 4 && page.GetChanges()[last].GetTimestamp() != ts {
			page.Mark = page.GetChanges()[last].GetTimestamp()
			break
		}
		if ts > watch.GetAfter() && ts <= page.GetMark() {
			page.Changes = append(page.Changes, change)
		}
	}
	return &pb.Response{Body: &pb.Response_Watch{Watch: page}}
}

// TestWatchMergesShards: whatever the shards respond, and even if the watch is resumed from its last resolved
// timestamp, each change is returned once, in order, and together with the rest of its transaction.
func TestWatchMergesShards(t *testing.T) {
	for seed := range testutil.Size[uint64](3, 20) {
		synctest.Test(t, func(t *testing.T) {
			s := &changing{random: rand.New(rand.NewPCG(seed, 1)), last: 1000}
			f := &fake{shard: s.answer, maps: make(chan *pb.ShardMap, 1)}
			f.maps <- halves()
			f.last = 1 << 40
			c := dialFake(t, f)
			time.Sleep(time.Second)
			for i := range 12 {
				name := fmt.Sprintf("%02d", i)
				s.names[c.ShardOf(name)] = append(s.names[c.ShardOf(name)], name)
			}
			random, got, after, before := rand.New(rand.NewPCG(seed, 2)), []string{}, txn.Timestamp(1000), txn.Timestamp(0)
			text := func(ts txn.Timestamp, oid string, present bool) string {
				return fmt.Sprintf("%08d %s %v", ts, oid, present)
			}
			for range 30 {
				var part []string // of the transaction that is not complete
				enough := random.IntN(40)
				for event, err := range c.Watch(t.Context(), after, WatchOptions{Marks: true}, Range{}) {
					require.NoError(t, err)
					require.GreaterOrEqual(t, event.Mark, after)
					if event.OID != "" {
						require.GreaterOrEqual(t, event.Timestamp, before)
						part = append(part, text(event.Timestamp, event.OID, event.Present))
						before = event.Timestamp
					}
					if event.Mark >= event.Timestamp {
						got, part, after = append(got, part...), nil, event.Mark
					}
					if enough--; enough < 0 {
						break
					}
				}
				before = after
			}
			want := []string{}
			for _, change := range slices.Concat(s.changes[1], s.changes[2]) {
				if ts := txn.Timestamp(change.GetTimestamp()); ts <= after {
					want = append(want, text(ts, string(change.GetOid()), change.GetPresent()))
				}
			}
			slices.SortFunc(want, cmp.Compare[string])
			require.Equal(t, want, got, "seed %d", seed)
			require.Greater(t, len(got), 100)
		})
	}
}

// TestWatchErrors: an error ends the iteration. Invalid arguments reach no shard.
func TestWatchErrors(t *testing.T) {
	long := Prefix(strings.Repeat("x", txn.OIDBytesMax+2))
	for name, test := range map[string]struct {
		after  txn.Timestamp
		ranges []Range
		code   pb.Code
		want   error
		text   string
	}{
		"inverted":   {ranges: []Range{{}, {From: "b", To: "a"}}, want: ErrWatch, text: `begins at "b" and ends before "a"`},
		"empty key":  {ranges: []Range{{}, Key("")}, want: ErrWatch, text: "a key has at least one byte"},
		"too long":   {ranges: []Range{long}, want: txn.ErrLimit, text: "4098, the limit is 4097"},
		"none":       {want: txn.ErrLimit, text: "ranges of a watch is 0, the minimum is 1"},
		"too many":   {ranges: make([]Range, 65), want: txn.ErrLimit, text: "ranges of a watch is 65, the limit is 64"},
		"future":     {ranges: []Range{{}}, after: 1 << 62, want: ErrFutureTimestamp, text: "the newest one is"},
		"too old":    {ranges: []Range{{}}, code: pb.Code_CODE_SNAPSHOT_TOO_OLD, want: ErrSnapshotTooOld, text: "scan again"},
		"old format": {ranges: []Range{{}}, code: pb.Code_CODE_VERSION, want: ErrUpgrade},
		"no primary": {ranges: []Range{{}}, code: pb.Code_CODE_UNAVAILABLE, want: context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fake{shard: refuse(test.code)}
				c := dialFake(t, f)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				seen := 0
				for _, err := range c.Watch(ctx, test.after, WatchOptions{}, test.ranges...) {
					seen++
					require.ErrorIs(t, err, test.want)
					require.ErrorContains(t, err, test.text)
				}
				require.Equal(t, 1, seen)
				require.Equal(t, test.code == 0, f.requests() == 0)
			})
		})
	}
}

// TestWatchEndsWithTheClerk, although its shard does not respond.
func TestWatchEndsWithTheClerk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialFake(t, &fake{})
		ended := make(chan error, 1)
		go func() {
			for _, err := range c.Watch(t.Context(), 0, WatchOptions{}, Key("a")) {
				ended <- err
			}
		}()
		time.Sleep(10 * time.Second)
		require.NoError(t, c.Close())
		require.ErrorIs(t, <-ended, ErrClosed)
	})
}
