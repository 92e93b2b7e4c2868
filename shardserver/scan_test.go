package shardserver

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

func scanRequest(scan *pb.ScanRequest) *pb.Request {
	return &pb.Request{Body: &pb.Request_Scan{Scan: scan}}
}

func requirePage(t testing.TB, response *pb.Response, oids ...string) *pb.ScanResponse {
	t.Helper()
	require.NotNil(t, response.GetScan(), "%v", response)
	require.Equal(t, byteOIDs(oids), append([][]byte{}, response.GetScan().GetOids()...))
	return response.GetScan()
}

func TestPageIsPackedOnlyOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		for _, oid := range []string{"a", "b", "c"} {
			s.put(t, c, 1, oid, "value of "+oid)
		}
		scan := &pb.ScanRequest{Timestamp: uint64(c.newTimestamp()), Limit: 2}
		listed := requirePage(t, ask(t, server, scanRequest(scan)), "a", "b")
		require.Empty(t, listed.GetPacked())

		scan.Packed = true
		packed := requirePage(t, ask(t, server, scanRequest(scan)))
		require.Empty(t, packed.GetValues())
		require.True(t, packed.GetMore())
		require.Equal(t, listed.GetNext(), packed.GetNext())
		entries, err := wire.UnpackPage(packed.GetPacked(), false, func(e wire.PageEntry) wire.PageEntry { return e })
		require.NoError(t, err)
		require.Len(t, entries, 2)
		for i, value := range listed.GetValues() {
			require.Equal(t, wire.PageEntry{
				OID: string(listed.GetOids()[i]), Value: value.GetValue(), Version: txn.Timestamp(value.GetVersion()),
				Fingerprint: value.GetPrint(),
			}, entries[i])
		}
	})
}

// A scan waits for undecided transactions below its timestamp, although the keys that they insert do not exist yet.
// Later writes below the scan are refused, but only in the range that it has read.
func TestScanSeesNoPhantom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) { o.TerminateEarlyAfter = -1 })
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		s.put(t, c, 1, "b", "1")
		s.put(t, c, 1, "d", "1")
		slow, member := c.newTimestamp(), c.shards[1].group.members[0]
		writer := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "new", "c")
		scan := scanRequest(&pb.ScanRequest{Timestamp: uint64(c.newTimestamp()), From: []byte("a"), Limit: 2})
		above := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "later", "ca")

		member.hold(true, false)
		write, later := begin(server, onePhaseRequest(writer), time.Time{}), begin(server, onePhaseRequest(above), time.Time{})
		require.False(t, write.done())
		read := begin(server, scan, time.Time{})
		require.False(t, read.done())
		member.release()
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, write.await(t))
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, later.await(t))
		page := requirePage(t, read.await(t), "b", "c")
		require.True(t, page.GetMore())
		require.Equal(t, "c\x00", string(page.GetNext()))
		require.Equal(t, "new", string(page.GetValues()[1].GetValue()))

		insert := func(oid string) *pb.Response {
			return ask(t, server, onePhaseRequest(s.transaction(slow, []txn.ShardID{1}, "phantom", oid)))
		}
		requireStatus(t, txn.StatusRefused, txn.ReadByLater, insert("aa"))
		requireStatus(t, txn.StatusRefused, txn.ReadByLater, insert("bb"))
		requirePage(t, ask(t, server, scan), "b", "c")
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, insert("cb"))
	})
}

// One read barrier, begun after the snapshot's timestamp was issued, covers all pages of the snapshot.
func TestScanNeedsOneReadBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, member := c.shards[1].primary(), c.shards[1].group.members[0]
		ts := uint64(c.newTimestamp())
		member.hold(false, true)
		first := begin(server, scanRequest(&pb.ScanRequest{Timestamp: ts}), time.Time{})
		require.False(t, first.done())
		member.release()
		requirePage(t, first.await(t))
		member.hold(false, true)
		requirePage(t, ask(t, server, scanRequest(&pb.ScanRequest{Timestamp: ts, From: []byte("x")})))
		next := begin(server, scanRequest(&pb.ScanRequest{Timestamp: uint64(c.newTimestamp())}), time.Time{})
		require.False(t, next.done())
		member.release()
		requirePage(t, next.await(t))
	})
}

// A page has about 1 MiB. A keys-only scan returns no values.
func TestPagesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		for _, oid := range []string{"a", "b", "c"} {
			s.put(t, c, 1, oid, strings.Repeat("x", 700<<10))
		}
		scan := &pb.ScanRequest{Timestamp: uint64(c.newTimestamp()), Reverse: true}
		for _, oid := range []string{"c", "b"} {
			page := requirePage(t, ask(t, server, scanRequest(scan)), oid)
			require.Equal(t, oid, string(page.GetNext()))
			scan.To = page.GetNext()
		}
		require.False(t, requirePage(t, ask(t, server, scanRequest(scan)), "a").GetMore())
		page := requirePage(t, ask(t, server, scanRequest(&pb.ScanRequest{Timestamp: scan.GetTimestamp(), NamesOnly: true})), "a", "b", "c")
		require.False(t, page.GetMore())
		require.Empty(t, page.GetValues())
	})
}

func TestScansThatAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) {
			o.ThresholdLag, o.VersionHorizonLag, o.RecordHorizonLag = time.Second, 2*time.Second, 3*time.Second
		})
		defer c.close()
		server, old, long := c.shards[1].primary(), uint64(c.newTimestamp()), []byte(strings.Repeat("x", txn.OIDBytesMax+2))
		for range 10 {
			pass(time.Second)
			(&sequence{last: uint64(c.newTimestamp())}).put(t, c, 1, "a", "new")
		}
		now := uint64(c.newTimestamp())
		for code, scans := range map[pb.Code][]*pb.ScanRequest{
			pb.Code_CODE_INVALID_ARGUMENT: {{From: []byte("b"), To: []byte("a")}, {Timestamp: now, From: []byte("b"), To: []byte("a")}, {Timestamp: now, From: []byte("b"), To: []byte("b")}},
			pb.Code_CODE_LIMIT:            {{Timestamp: now, From: long}, {Timestamp: now, To: long}},
			pb.Code_CODE_SNAPSHOT_TOO_OLD: {{Timestamp: old}},
			pb.Code_CODE_FUTURE_TIMESTAMP: {{Timestamp: now << 1}},
		} {
			for _, scan := range scans {
				requireCode(t, code, ask(t, server, scanRequest(scan)))
			}
		}
		require.Zero(t, requestBytesOf(server))
	})
}

// Below log format 4, an older release without scans may become primary.
func TestScanNeedsFormat4(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, withFormat(history.FormatScans-1))
		defer c.close()
		server, scan := c.shards[1].primary(), scanRequest(&pb.ScanRequest{Timestamp: uint64(c.newTimestamp())})
		require.Contains(t, requireCode(t, pb.Code_CODE_VERSION, ask(t, server, scan)).GetMessage(), "viewline upgrade")
		require.NoError(t, upgrade(t, server, termOf(server).view, history.FormatScans))
		requirePage(t, ask(t, server, scan))
	})
}

// A scan in an update transaction sees proposed writes, and waits briefly for transactions that may still abort.
func TestScanForAnUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.InDoubtAge, o.TerminateEarlyAfter = time.Hour, -1 })
		defer c.close()
		server, member, s := c.shards[1].primary(), c.shards[1].group.members[0], &sequence{}
		a, b := c.key(1, 0), c.key(1, 1)
		member.hold(true, false)
		write := begin(server, onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "new", a)), time.Time{})
		require.False(t, write.done())
		scan := scanRequest(&pb.ScanRequest{})
		requirePage(t, ask(t, server, scan), a)
		member.release()
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, write.await(t))

		writer := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", b)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(writer)))
		began, read := time.Now(), begin(server, scan, time.Time{})
		require.False(t, read.done())
		requirePage(t, read.await(t), a)
		require.Equal(t, DefaultReadWait, time.Since(began).Truncate(time.Millisecond))
		read = begin(server, scan, time.Time{})
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(writer.Attempt)))
		requirePage(t, read.await(t), a, b)
	})
}

// Before the upgrade no transaction can include a range.
func TestRangesNeedFormat4(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, withFormat(history.FormatScans-1))
		defer c.close()
		reader := (&sequence{}).transaction(c.newTimestamp(), []txn.ShardID{1}, "new", "a")
		reader.Ranges = []txn.RangeEntry{{}}
		requireCode(t, pb.Code_CODE_VERSION, ask(t, c.shards[1].primary(), onePhaseRequest(reader)))
		require.Zero(t, requestBytesOf(c.shards[1].primary()))
	})
}
