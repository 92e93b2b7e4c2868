package wire

import (
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/wire/protofield"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// This file encodes and decodes viewline.v1.Transaction and its parts without the generated code.

// Field numbers.
const (
	transactionAttempt protowire.Number = iota + 1
	transactionParticipants
	transactionReads
	transactionWrites
	transactionMapVersion
	transactionRanges // ranges and conditions use the generated code
	transactionConditions
	transactionDependencies
)

const (
	attemptID protowire.Number = iota + 1
	attemptNumber
	attemptTimestamp
)

const (
	idClerk protowire.Number = iota + 1
	idSequence
	idHome
)

const (
	readOID protowire.Number = iota + 1
	readVersion
	readAt
	readShard
	readPrint
)

const (
	writeOID protowire.Number = iota + 1
	writeKind
	writeValue
	writeTTL
)

// EncodedTransaction is the fast variant of Transaction. The returned message is opaque: it holds the encoded
// transaction, and its getters return zero values. Marshaling copies those bytes, and ParseTransaction parses them.
func EncodedTransaction(t *txn.Transaction) *pb.Transaction { return wrapEncoded(encodeTransaction(t)) }

// wrapEncoded returns a message that stores encoded fields as its unknown fields, which the generated code writes
// verbatim. It returns nil if encoded is nil.
func wrapEncoded(encoded []byte) *pb.Transaction {
	if encoded == nil {
		return nil
	}
	return setEncoded(&pb.Transaction{}, encoded)
}

// setEncoded is wrapEncoded for an empty message that the caller has allocated.
func setEncoded(message *pb.Transaction, encoded []byte) *pb.Transaction {
	message.ProtoReflect().SetUnknown(encoded)
	return message
}

// unwrapEncoded is the inverse of wrapEncoded. It returns nil if the message has known fields, as every valid message
// from the generated code does.
func unwrapEncoded(message *pb.Transaction) []byte {
	others := len(message.GetParticipants()) + len(message.GetReads()) + len(message.GetWrites()) +
		len(message.GetRanges()) + len(message.GetConditions()) + len(message.GetDependencies())
	if message.GetAttempt() != nil || others > 0 || message.GetMapVersion() != 0 {
		return nil
	}
	return message.ProtoReflect().GetUnknown()
}

func encodeTransaction(t *txn.Transaction) []byte {
	// These have no fast path.
	if len(t.Ranges)+len(t.Conditions) > 0 || txn.HasUntil(t.Writes) || txn.HasBounds(t.Writes) {
		encoded, _ := proto.Marshal(Transaction(t)) // only invalid UTF-8 fails, and there are no string fields
		return encoded
	}
	return appendTransaction(make([]byte, 0, transactionBytes(t)), t)
}

// EncodeAsField encodes a transaction as a field of an enclosing message, after reserved zero bytes for the caller's
// use. It is for the log, and omits what is never logged: ranges, conditions and the bounds of adds.
func EncodeAsField(reserved int, field protowire.Number, t *txn.Transaction) []byte {
	size := transactionBytes(t)
	return appendTransaction(protofield.AppendHeader(make([]byte, reserved, reserved+protofield.SizeMessage(field, size)), field, size), t)
}

func participantBytes(t *txn.Transaction) (size int) {
	for _, shard := range t.Participants {
		size += protowire.SizeVarint(uint64(shard))
	}
	return size
}

func transactionBytes(t *txn.Transaction) int {
	size := protofield.SizeMessage(transactionAttempt, attemptBytes(&t.Attempt)) + protofield.SizeBytes(transactionParticipants, participantBytes(t)) +
		protofield.SizeVarint(transactionMapVersion, t.MapVersion)
	for i := range t.Reads {
		size += protofield.SizeMessage(transactionReads, readBytes(&t.Reads[i]))
	}
	for i := range t.Writes {
		size += protofield.SizeMessage(transactionWrites, writeBytes(&t.Writes[i]))
	}
	for i := range t.Dependencies {
		size += protofield.SizeMessage(transactionDependencies, attemptBytes(&t.Dependencies[i]))
	}
	return size
}

func appendTransaction(data []byte, t *txn.Transaction) []byte {
	data = AppendAttempt(data, transactionAttempt, &t.Attempt)
	if participants := participantBytes(t); participants > 0 {
		data = protofield.AppendHeader(data, transactionParticipants, participants)
	}
	for _, shard := range t.Participants {
		data = protowire.AppendVarint(data, uint64(shard))
	}
	for i := range t.Reads {
		read := &t.Reads[i]
		data = protofield.AppendHeader(data, transactionReads, readBytes(read))
		data = protofield.AppendBytes(data, readOID, read.OID)
		data = protofield.AppendVarint(data, readVersion, uint64(read.Version))
		data = protofield.AppendVarint(data, readAt, uint64(read.At))
		data = protofield.AppendVarint(data, readShard, uint64(read.Shard))
		if read.Printed {
			data = protowire.AppendFixed64(protowire.AppendTag(data, readPrint, protowire.Fixed64Type), read.Print)
		}
	}
	for i := range t.Writes {
		write := &t.Writes[i]
		data = protofield.AppendHeader(data, transactionWrites, writeBytes(write))
		data = protofield.AppendBytes(data, writeOID, write.OID)
		data = protofield.AppendVarint(data, writeKind, uint64(write.Kind))
		data = protofield.AppendBytes(data, writeValue, write.Value)
		data = protofield.AppendVarint(data, writeTTL, write.Lasts)
	}
	data = protofield.AppendVarint(data, transactionMapVersion, t.MapVersion)
	for i := range t.Dependencies {
		data = AppendAttempt(data, transactionDependencies, &t.Dependencies[i])
	}
	return data
}

// AppendAttempt appends an attempt as a field of the enclosing message.
func AppendAttempt(data []byte, field protowire.Number, a *txn.Attempt) []byte {
	data = protofield.AppendHeader(data, field, attemptBytes(a))
	data = appendID(data, attemptID, &a.ID)
	data = protofield.AppendVarint(data, attemptNumber, uint64(a.Number))
	return protofield.AppendVarint(data, attemptTimestamp, uint64(a.TS))
}

func appendID(data []byte, field protowire.Number, id *txn.TxnID) []byte {
	data = protofield.AppendHeader(data, field, idBytes(id))
	data = protofield.AppendBytes(data, idClerk, id.Clerk[:])
	data = protofield.AppendVarint(data, idSequence, id.Sequence)
	return protofield.AppendVarint(data, idHome, uint64(id.Home))
}

func idBytes(id *txn.TxnID) int {
	return protofield.SizeBytes(idClerk, len(id.Clerk)) + protofield.SizeVarint(idSequence, id.Sequence) + protofield.SizeVarint(idHome, uint64(id.Home))
}

func attemptBytes(a *txn.Attempt) int {
	return protofield.SizeMessage(attemptID, idBytes(&a.ID)) + protofield.SizeVarint(attemptNumber, uint64(a.Number)) +
		protofield.SizeVarint(attemptTimestamp, uint64(a.TS))
}

func readBytes(read *txn.ReadEntry) int {
	size := protofield.SizeBytes(readOID, len(read.OID)) + protofield.SizeVarint(readVersion, uint64(read.Version)) +
		protofield.SizeVarint(readAt, uint64(read.At)) + protofield.SizeVarint(readShard, uint64(read.Shard))
	if read.Printed {
		size += protowire.SizeTag(readPrint) + protowire.SizeFixed64()
	}
	return size
}

func writeBytes(write *txn.WriteEntry) int {
	return protofield.SizeBytes(writeOID, len(write.OID)) + protofield.SizeVarint(writeKind, uint64(write.Kind)) +
		protofield.SizeBytes(writeValue, len(write.Value)) + protofield.SizeVarint(writeTTL, write.Lasts)
}

// ParseEncodedTransaction is ParseTransaction for an encoded message.
//
// The result owns its memory. data may be part of a large frame, which a small value would otherwise keep alive for as
// long as it is the newest version of its key.
func ParseEncodedTransaction(data []byte) (*txn.Transaction, error) {
	t, err := ParseEncodedDecided(data)
	if err != nil {
		return nil, err
	}
	return validate(t)
}

// ParseEncodedDecided is ParseDecided for an encoded message.
func ParseEncodedDecided(data []byte) (*txn.Transaction, error) {
	if t := readTransaction(data); t != nil {
		return t, nil
	}
	message := &pb.Transaction{}
	if err := proto.Unmarshal(data, message); err != nil {
		return nil, malformed("%v", err)
	}
	return ParseDecided(message)
}

// readTransaction decodes a canonical transaction with a valid attempt, and returns nil for any other input. The caller
// must validate the other fields.
func readTransaction(data []byte) *txn.Transaction {
	fields := ReadFields(data)
	t := &txn.Transaction{}
	if !readAttempt(fields.Bytes(transactionAttempt), &t.Attempt) {
		return nil
	}
	participants := Fields{rest: fields.Bytes(transactionParticipants)}
	t.Participants = make([]txn.ShardID, 0, min(len(participants.rest), txn.ParticipantsMax))
	for len(participants.rest) > 0 {
		shard := participants.varint()
		if shard > math.MaxUint32 || len(t.Participants) == txn.ParticipantsMax {
			return nil
		}
		t.Participants = append(t.Participants, txn.ShardID(shard))
	}
	reads := fields.count(transactionReads)
	if participants.nonCanonical || reads > txn.TxnKeysMax || !readReads(&fields, t, reads) {
		return nil
	}
	writes := fields.count(transactionWrites)
	if writes > txn.TxnKeysMax || !readWrites(&fields, t, writes) {
		return nil
	}
	t.MapVersion = fields.Number(transactionMapVersion)
	for range min(fields.count(transactionDependencies), txn.DependenciesMax) {
		attempt, ok := ReadAttempt(fields.Bytes(transactionDependencies))
		if !ok {
			return nil
		}
		t.Dependencies = append(t.Dependencies, attempt)
	}
	if !fields.Complete() {
		return nil
	}
	return t
}

// ReadAttempt decodes an Attempt. It returns false for invalid or non-canonical data.
func ReadAttempt(data []byte) (a txn.Attempt, ok bool) {
	ok = readAttempt(data, &a)
	return a, ok
}

func readAttempt(data []byte, a *txn.Attempt) bool {
	attempt := ReadFields(data)
	validID := readID(attempt.Bytes(attemptID), &a.ID)
	a.Number, a.TS = attempt.Number32(attemptNumber), txn.Timestamp(attempt.Number(attemptTimestamp))
	return validID && attempt.Complete() && a.Number != 0 && a.TS != 0
}

func readID(data []byte, id *txn.TxnID) bool {
	fields := ReadFields(data)
	clerk := fields.Bytes(idClerk)
	copy(id.Clerk[:], clerk)
	id.Sequence, id.Home = fields.Number(idSequence), txn.ShardID(fields.Number32(idHome))
	return fields.Complete() && len(clerk) == len(id.Clerk) && id.Home != 0
}

func readReads(fields *Fields, t *txn.Transaction, count int) bool {
	t.Reads = make([]txn.ReadEntry, count)
	for i := range t.Reads {
		entry := ReadFields(fields.Bytes(transactionReads))
		t.Reads[i] = txn.ReadEntry{
			OID: string(entry.Bytes(readOID)), Version: txn.Timestamp(entry.Number(readVersion)),
			At: txn.OpNumber(entry.Number(readAt)), Shard: txn.ShardID(entry.Number32(readShard)),
		}
		t.Reads[i].Print, t.Reads[i].Printed = entry.fixed64(readPrint)
		if !entry.Complete() {
			return false
		}
	}
	return true
}

func readWrites(fields *Fields, t *txn.Transaction, count int) bool {
	t.Writes = make([]txn.WriteEntry, count)
	reads := t.Reads
	for i := range t.Writes {
		entry := ReadFields(fields.Bytes(transactionWrites))
		oid, kind, value := entry.Bytes(writeOID), entry.Number(writeKind), entry.Bytes(writeValue)
		ttl := entry.Number(writeTTL)
		if !entry.Complete() || kind > uint64(txn.SetIfAbsent) {
			return false
		}
		for len(reads) > 0 && reads[0].OID < string(oid) {
			reads = reads[1:]
		}
		write := &t.Writes[i]
		if len(reads) > 0 && reads[0].OID == string(oid) {
			write.OID = reads[0].OID // most written keys were also read: share the string
		} else {
			write.OID = string(oid)
		}
		write.Kind, write.Value, write.Lasts = txn.WriteKind(kind), slices.Clone(value), ttl
	}
	return true
}

// manyAttempts is the only field of CommitManyRequest.
const manyAttempts protowire.Number = 1

// AppendAttempts appends a CommitManyRequest as a field of the enclosing message.
func AppendAttempts(data []byte, field protowire.Number, attempts []txn.Attempt) []byte {
	size := 0
	for i := range attempts {
		size += protofield.SizeMessage(manyAttempts, attemptBytes(&attempts[i]))
	}
	data = protofield.AppendHeader(slices.Grow(data, protofield.SizeMessage(field, size)), field, size)
	for i := range attempts {
		data = AppendAttempt(data, manyAttempts, &attempts[i])
	}
	return data
}

// AppendIDs appends an EndTxnRequest as a field of the enclosing message.
func AppendIDs(data []byte, field protowire.Number, ids []txn.TxnID) []byte {
	size := 0
	for i := range ids {
		size += protofield.SizeMessage(endIDs, idBytes(&ids[i]))
	}
	data = protofield.AppendHeader(slices.Grow(data, protofield.SizeMessage(field, size)), field, size)
	for i := range ids {
		data = appendID(data, endIDs, &ids[i])
	}
	return data
}

// ReadAttempts decodes a CommitManyRequest with 1 to limit attempts. It returns nil for any other count, and for invalid
// or non-canonical data.
func ReadAttempts(data []byte, limit int) []txn.Attempt {
	return readList(data, manyAttempts, limit, readAttempt)
}

// ReadIDs is ReadAttempts for an EndTxnRequest.
func ReadIDs(data []byte, limit int) []txn.TxnID { return readList(data, endIDs, limit, readID) }

// readList decodes a message that consists of one repeated field.
func readList[T any](data []byte, field protowire.Number, limit int, read func([]byte, *T) bool) []T {
	fields := ReadFields(data)
	count := fields.count(field)
	if count == 0 || count > limit {
		return nil
	}
	list := make([]T, count)
	for i := range list {
		if !read(fields.Bytes(field), &list[i]) {
			return nil
		}
	}
	if !fields.Complete() {
		return nil
	}
	return list
}
