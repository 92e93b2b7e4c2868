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
)

func scanRequest(scan *pb.ScanRequest) *pb.Request {
	return &pb.Request{Body: &pb.Request_Scan{Scan: scan}}
}

func requirePage(t testing.TB, response *pb.Response, oids ...string) *pb.ScanResponse {
	t.Helper()
	var found []string
	for _, entry := range entriesOf(t, response) {
		found = append(found, entry.OID)
	}
	require.Equal(t, oids, found)
	return response.GetScan()
}

// entriesOf unpacks a page with values.
func entriesOf(t testing.TB, response *pb.Response) []wire.PageEntry {
	t.Helper()
	require.NotNil(t, response.GetScan(), "%v", response)
	packed := response.GetScan().GetPacked()
	if len(packed) == 0 {
		return nil
	}
	entries, err := wire.UnpackPage(packed, false, func(e wire.PageEntry) wire.PageEntry { return e })
	require.NoError(t, err)
	return entries
}

// A client without shares would miss the keys of a move, and one without packed pages would miss all keys.
func TestOldClientsAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server := c.shards[1].primary()
		askUnchanged := func(request *pb.Request) *pb.Response {
			p := &pending{}
			server.Handle(request, time.Time{}, p.respond)
			return p.await(t)
		}
		scanned := (&sequence{}).transaction(c.newTimestamp(), []txn.ShardID{1}, "value", "a")
		scanned.Ranges = []txn.RangeEntry{{}}
		for name, request := range map[string]*pb.Request{
			"a scan without a share":  scanRequest(&pb.ScanRequest{Packed: true}),
			"a scan for a list":       scanRequest(&pb.ScanRequest{Share: inStep(server, server.state.Share)}),
			"a watch without a share": watchRequest(c.newTimestamp(), 0),
			"a range without a share": onePhaseRequest(scanned),
		} {
			refusal := requireCode(t, pb.Code_CODE_VERSION, askUnchanged(request))
			require.Contains(t, refusal.GetMessage(), "upgrade the client", name)
		}
		require.Zero(t, requestBytesOf(server))
	})
}

// A scan waits for undecided transactions below its timestamp, although the keys that they insert do not exist yet.
// Later writes below the scan are refused, but only in the range that it has read.
func TestScanSeesNoPhantom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) { o.terminateEarlyAfter = -1 })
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
		require.Equal(t, "new", string(entriesOf(t, read.await(t))[1].Value))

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
		page := ask(t, server, scanRequest(&pb.ScanRequest{Timestamp: scan.GetTimestamp(), NamesOnly: true})).GetScan()
		require.False(t, page.GetMore())
		keys, err := wire.UnpackPage(page.GetPacked(), true, func(e wire.PageEntry) string { return e.OID })
		require.NoError(t, err)
		require.Equal(t, []string{"a", "b", "c"}, keys)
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

// A scan in an update transaction sees proposed writes, and waits briefly for transactions that may still abort.
func TestScanForAnUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.InDoubtAge, o.terminateEarlyAfter = time.Hour, -1 })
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
		require.Equal(t, defaultReadWait, time.Since(began).Truncate(time.Millisecond))
		read = begin(server, scan, time.Time{})
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(writer.Attempt)))
		requirePage(t, read.await(t), a, b)
	})
}
