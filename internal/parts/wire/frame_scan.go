package wire

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// This file encodes and decodes the bodies of scans without the generated code. A short listing sends one to every
// shard.

// The field numbers of ScanRequest and ScanResponse.
const (
	scanTimestamp    protowire.Number = 1
	scanFrom         protowire.Number = 2
	scanTo           protowire.Number = 3
	scanReverse      protowire.Number = 4
	scanNamesOnly    protowire.Number = 5
	scanLimit        protowire.Number = 6
	scanAnywhere     protowire.Number = 7
	scanChangedSince protowire.Number = 8
	scanEstimated    protowire.Number = 9
	scanClaim        protowire.Number = 10
	scanShare        protowire.Number = 11
	scanPacked       protowire.Number = 12
	scanCountOnly    protowire.Number = 13

	pageMore      protowire.Number = 3
	pageNext      protowire.Number = 4
	pagePacked    protowire.Number = 6
	pageSpanFrom  protowire.Number = 7
	pageSpanUntil protowire.Number = 8
	pageSpanEnd   protowire.Number = 9
	pageSpanLine  protowire.Number = 10
)

func (w *writer) scan(scan *pb.ScanRequest) {
	end := w.size()
	w.unknown(scan)
	w.number(scanCountOnly, protowire.EncodeBool(scan.GetCountOnly()))
	w.number(scanPacked, protowire.EncodeBool(scan.GetPacked()))
	if scan.GetShare() != 0 {
		w.fixed64(scanShare, scan.GetShare())
	}
	w.number(scanClaim, scan.GetClaim())
	w.number(scanEstimated, protowire.EncodeBool(scan.GetEstimated()))
	w.number(scanChangedSince, scan.GetChangedSince())
	w.number(scanAnywhere, protowire.EncodeBool(scan.GetAnywhere()))
	w.number(scanLimit, uint64(scan.GetLimit()))
	w.number(scanNamesOnly, protowire.EncodeBool(scan.GetNamesOnly()))
	w.number(scanReverse, protowire.EncodeBool(scan.GetReverse()))
	w.bytes(scanTo, scan.GetTo())
	w.bytes(scanFrom, scan.GetFrom())
	w.number(scanTimestamp, scan.GetTimestamp())
	w.header(requestScan, end)
}

func readScan(body *Fields) *pb.Request_Scan {
	field, scan := allocPair[pb.Request_Scan, pb.ScanRequest]()
	*scan = pb.ScanRequest{
		Timestamp: body.Number(scanTimestamp), From: body.Bytes(scanFrom), To: body.Bytes(scanTo),
		Reverse: body.boolean(scanReverse), NamesOnly: body.boolean(scanNamesOnly), Limit: body.Number32(scanLimit),
		Anywhere: body.boolean(scanAnywhere), ChangedSince: body.Number(scanChangedSince),
		Estimated: body.boolean(scanEstimated), Claim: body.Number(scanClaim),
	}
	scan.Share, _ = body.fixed64(scanShare)
	scan.Packed = body.boolean(scanPacked)
	scan.CountOnly = body.boolean(scanCountOnly)
	field.Scan = scan
	return field
}

func (w *writer) page(page *pb.ScanResponse) {
	end := w.size()
	w.unknown(page)
	if page.GetSpanLine() != 0 {
		w.fixed64(pageSpanLine, page.GetSpanLine())
	}
	w.number(pageSpanEnd, page.GetSpanEnd())
	w.number(pageSpanUntil, page.GetSpanUntil())
	w.number(pageSpanFrom, page.GetSpanFrom())
	w.bytes(pagePacked, page.GetPacked())
	w.bytes(pageNext, page.GetNext())
	w.number(pageMore, protowire.EncodeBool(page.GetMore()))
	w.header(responseScan, end)
}

// readPage decodes a ScanResponse. The result does not alias the input.
func readPage(body *Fields) *pb.Response_Scan {
	field, page := allocPair[pb.Response_Scan, pb.ScanResponse]()
	page.More = body.boolean(pageMore)
	page.Next = bytes.Clone(body.Bytes(pageNext))
	page.Packed = bytes.Clone(body.Bytes(pagePacked))
	page.SpanFrom = body.Number(pageSpanFrom)
	page.SpanUntil = body.Number(pageSpanUntil)
	page.SpanEnd = body.Number(pageSpanEnd)
	page.SpanLine, _ = body.fixed64(pageSpanLine)
	field.Scan = page
	return field
}
