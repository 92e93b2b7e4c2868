package shardserver

import (
	"math"

	"github.com/viewline/viewline/internal/parts/lineage"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

func importOperation(page *pb.ImportOperation) *pb.ShardOperation {
	return &pb.ShardOperation{Version: moveVersion, Body: &pb.ShardOperation_ImportPage{ImportPage: page}}
}

func dropOperation(drop history.Drop) *pb.ShardOperation {
	body := &pb.DropOperation{Move: drop.Move, Phase: uint32(drop.Phase), Next: []byte(drop.Next), Last: drop.Last}
	for _, oid := range drop.OIDs {
		body.Oids = append(body.Oids, []byte(oid))
	}
	return &pb.ShardOperation{Version: moveVersion, Body: &pb.ShardOperation_DropKeys{DropKeys: body}}
}

func importMessage(page *history.Import) *pb.ImportOperation {
	message := &pb.ImportOperation{Move: page.Move, From: positionMessage(page.From), To: positionMessage(page.To), Horizon: uint64(page.Horizon)}
	message.Lineage = lineageMessage(page.Lineage)
	for _, object := range page.Objects {
		one := objectMessage(object)
		for _, version := range one.GetVersions() {
			version.Installed = 0
		}
		message.Objects = append(message.Objects, one)
	}
	return message
}

func positionMessage(p history.CopyPosition) *pb.CopyPosition {
	return &pb.CopyPosition{UpTo: uint64(p.UpTo), Key: []byte(p.Key), KeyUpTo: uint64(p.KeyUpTo), AllKeys: p.AllKeys}
}

func parsePosition(message *pb.CopyPosition) history.CopyPosition {
	return history.CopyPosition{
		UpTo: txn.Timestamp(message.GetUpTo()), Key: string(message.GetKey()), KeyUpTo: txn.Timestamp(message.GetKeyUpTo()), AllKeys: message.GetAllKeys(),
	}
}

func lineageMessage(spans lineage.Lineage) (messages []*pb.TermSpan) {
	for _, span := range spans {
		messages = append(messages, &pb.TermSpan{Id: span.Term, After: uint64(span.After), UpTo: uint64(span.UpTo)})
	}
	return messages
}

func parseLineage(messages []*pb.TermSpan) (spans lineage.Lineage) {
	for _, m := range messages {
		spans = append(spans, lineage.Span{Term: m.GetId(), After: txn.Timestamp(m.GetAfter()), UpTo: txn.Timestamp(m.GetUpTo())})
	}
	return spans
}

// parsePhase keeps an invalid phase invalid.
func parsePhase(phase uint32) history.MovePhase { return history.MovePhase(min(phase, math.MaxUint8)) }

// parseMoveOperation parses an operation of moveVersion.
func parseMoveOperation(message *pb.ShardOperation) (history.Operation, error) {
	switch body := message.GetBody().(type) {
	case *pb.ShardOperation_ImportPage:
		return parseImport(body.ImportPage)
	case *pb.ShardOperation_DropKeys:
		keys := body.DropKeys
		drop := history.Drop{Move: keys.GetMove(), Phase: parsePhase(keys.GetPhase()), Next: string(keys.GetNext()), Last: keys.GetLast()}
		for _, oid := range keys.GetOids() {
			drop.OIDs = append(drop.OIDs, string(oid))
		}
		return drop, nil
	case *pb.ShardOperation_LeadOperation:
		if r := body.LeadOperation.GetReassignment(); r != nil {
			term := parseBeginTerm(body.LeadOperation)
			own, err := parseAssignSlots(r.GetOwn())
			term.Reassign = reassignment(r.GetMove(), r.GetFinal(), &own)
			return term, err
		}
	}
	return nil, malformedOperation("version %d is not an operation of a move", moveVersion)
}

func reassignment(move uint64, final bool, own *history.AssignSlots) *history.Reassignment {
	return &history.Reassignment{Move: move, Final: final, MapVersion: own.MapVersion, Slots: own.Slots, Plan: own.Plan}
}

func parseImport(message *pb.ImportOperation) (page history.Import, err error) {
	page = history.Import{
		Move: message.GetMove(), From: parsePosition(message.GetFrom()), To: parsePosition(message.GetTo()), Horizon: txn.Timestamp(message.GetHorizon()),
		Objects: make([]history.Object, len(message.GetObjects())), Lineage: parseLineage(message.GetLineage()),
	}
	for i, object := range message.GetObjects() {
		if page.Objects[i], err = parseObject(object); err != nil {
			return page, err
		}
	}
	return page, nil
}
