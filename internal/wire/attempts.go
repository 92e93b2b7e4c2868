package wire

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/viewline/viewline/internal/protofield"
	"github.com/viewline/viewline/txn"
)

// manyAttempts is the number of the only field of a viewline.v1.CommitManyRequest.
const manyAttempts protowire.Number = 1

// AppendAttempts appends attempts as a field of the message around them, which has the type CommitManyRequest.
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
