package shardserver

import (
	"errors"
	"slices"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// A page of a scan is a reading whose objects are known only when it is read. So no stamps rise before that, and it looks for
// undecided writers again after it has waited for some.

func (c *call) parseScan(request *pb.ScanRequest) (*reading, error) {
	scan := &history.Scan{
		Range: txn.Range{From: string(request.GetFrom()), To: string(request.GetTo())}, At: txn.Timestamp(request.GetTimestamp()),
		Reverse: request.GetReverse(), NamesOnly: request.GetNamesOnly(), Limit: int(request.GetLimit()), Bytes: c.server.options.PageBytesMax,
		ChangedSince: txn.Timestamp(request.GetChangedSince()),
	}
	c.bytes += len(scan.Range.From) + len(scan.Range.To)
	r := &reading{contender: contender{call: c}, kind: asOf, ts: scan.At, scan: scan, anywhere: request.GetAnywhere() && scan.At != 0}
	r.estimated = request.GetEstimated()
	if scan.At == 0 {
		r.kind = forUpdate
	}
	return r, scan.Range.Check()
}

// mayScan refuses a scan if the log has an older format.
func (c *call) mayScan() bool {
	return c.knows(history.FormatScans)
}

// knows refuses a request if the log has an older format than it needs.
func (c *call) knows(needed uint32) bool {
	format := c.server.state.Format()
	if format < needed {
		c.fail(pb.Code_CODE_VERSION, "the log of shard %d has format %d, and this request needs %d; the command is: viewline upgrade",
			c.server.options.Shard, format, needed)
	}
	return format >= needed
}

// mayChange refuses changes, conditions and objects that expire if the log has an older format.
func (c *call) mayChange() bool {
	return c.knows(history.FormatAtomicOps)
}

// readPage reads a page and answers, or waits for undecided transactions first.
func (r *reading) readPage() {
	s := r.server
	if r.kind == forUpdate {
		r.readNewestPage(false)
		return
	}
	page, writers, err := s.front.Scan(*r.scan)
	switch {
	case errors.Is(err, history.ErrSnapshotTooOld):
		r.failTooOld(r.ts)
	case len(writers) > 0:
		r.waitFor(writers, r.awaitWriters)
	default:
		r.answerWith(func() *pb.Response { return pageOf(page, r.scan) })
	}
}

// readNewestPage reads a page for an update transaction. It waits once for undecided transactions: validation makes it harmless if
// the page lacks what they write.
func (r *reading) readNewestPage(waited bool) {
	s := r.server
	if !r.leads() {
		r.failNotServing()
		return
	}
	page, writers := s.front.ScanNewest(*r.scan)
	if len(writers) > 0 && !waited {
		r.awaitNewest(writers, s.options.ReadWait, func() { r.readNewestPage(true) })
		return
	}
	if slices.ContainsFunc(page.Found, func(found history.Found) bool { return r.mayHaveExpired(found.Expires) }) {
		r.readAtCurrentTime()
		return
	}
	r.answerWith(func() *pb.Response { return pageOf(page, r.scan) })
}

func pageOf(page history.Page, scan *history.Scan) *pb.Response {
	response := &pb.ScanResponse{More: page.More}
	for _, object := range page.Found {
		response.Oids = append(response.Oids, []byte(object.OID))
		if !scan.NamesOnly {
			response.Values = append(response.Values, valueOf(object.Value))
		}
	}
	switch {
	case page.More && scan.Reverse:
		response.Next = []byte(page.Covers.From)
	case page.More:
		response.Next = []byte(page.Covers.To)
	}
	return &pb.Response{Body: &pb.Response_Scan{Scan: response}}
}
