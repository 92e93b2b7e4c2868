package wire

import (
	"cmp"
	"errors"
	"slices"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Transaction converts one participant's part of an attempt.
func Transaction(t *txn.Transaction) *pb.Transaction {
	message := &pb.Transaction{
		Attempt: Attempt(t.Attempt), Participants: Shards(t.Participants), MapVersion: t.MapVersion,
		Reads: make([]*pb.ReadEntry, len(t.Reads)), Writes: make([]*pb.WriteEntry, len(t.Writes)),
	}
	for i, read := range t.Reads {
		message.Reads[i] = &pb.ReadEntry{
			Oid: []byte(read.OID), Version: uint64(read.Version), At: uint64(read.At), Shard: uint32(read.Shard),
		}
		if read.Printed {
			message.Reads[i].Print = &read.Print
		}
	}
	for i, write := range t.Writes {
		message.Writes[i] = &pb.WriteEntry{Oid: []byte(write.OID), Kind: pb.WriteKind(write.Kind), Value: write.Value, LastsMillis: write.Lasts}
		if write.Until != 0 {
			message.Writes[i].Kind, message.Writes[i].Until = pb.WriteKind_WRITE_KIND_PUT_UNTIL, uint64(write.Until)
		}
		if bounds, entry := write.Bounds, message.Writes[i]; bounds != nil {
			entry.Kind, entry.Lower, entry.Upper = pb.WriteKind_WRITE_KIND_ADD_BOUNDED, bounds.Lower, bounds.Upper
		}
	}
	for _, read := range t.Ranges {
		message.Ranges = append(message.Ranges, &pb.RangeEntry{
			From: []byte(read.From), To: []byte(read.To), Print: read.Print, NamesOnly: read.NamesOnly, Share: read.Share,
		})
	}
	for _, condition := range t.Conditions {
		message.Conditions = append(message.Conditions, &pb.Condition{
			Oid: []byte(condition.OID), Present: condition.Present, Value: condition.Value,
		})
	}
	for _, attempt := range t.Dependencies {
		message.Dependencies = append(message.Dependencies, Attempt(attempt))
	}
	return message
}

// ParseTransaction parses one participant's part of an attempt, including the result of EncodedTransaction. It checks
// all invariants of txn.Transaction, and returns a *txn.LimitError if a limit is exceeded.
func ParseTransaction(message *pb.Transaction) (*txn.Transaction, error) {
	if encoded := unwrapEncoded(message); encoded != nil {
		return ParseEncodedTransaction(encoded)
	}
	return parseMessage(message)
}

// parseMessage is ParseTransaction for a message that the generated code has decoded.
func parseMessage(message *pb.Transaction) (*txn.Transaction, error) {
	t, err := ParseDecided(message)
	if err != nil {
		return nil, err
	}
	return validate(t)
}

// ParseDecided parses a transaction that a shard has already decided or prepared, and whose reads and writes may have
// been dropped. It checks the attempt; package history checks whatever else it relies on.
func ParseDecided(message *pb.Transaction) (*txn.Transaction, error) {
	attempt, err := ParseAttempt(message.GetAttempt())
	if err != nil {
		return nil, err
	}
	if keys := len(message.GetReads()) + len(message.GetWrites()); keys > 2*txn.TxnKeysMax {
		return nil, &txn.LimitError{Name: "keys of a transaction", Limit: txn.TxnKeysMax, Actual: uint64(keys)}
	}
	t := &txn.Transaction{
		Attempt: attempt, Participants: ParseShards(message.GetParticipants()), MapVersion: message.GetMapVersion(),
		Reads: make([]txn.ReadEntry, len(message.GetReads())), Writes: make([]txn.WriteEntry, len(message.GetWrites())),
	}
	for i, entry := range message.GetReads() {
		t.Reads[i] = txn.ReadEntry{
			OID: string(entry.GetOid()), Version: txn.Timestamp(entry.GetVersion()), At: txn.OpNumber(entry.GetAt()),
			Shard: txn.ShardID(entry.GetShard()), Print: entry.GetPrint(), Printed: entry.Print != nil,
		}
	}
	if ranges := len(message.GetRanges()); ranges > txn.TxnScansMax {
		return nil, &txn.LimitError{Name: "ranges of a transaction", Limit: txn.TxnScansMax, Actual: uint64(ranges)}
	}
	for _, entry := range message.GetRanges() {
		t.Ranges = append(t.Ranges, txn.RangeEntry{
			Range: txn.Range{From: string(entry.GetFrom()), To: string(entry.GetTo())}, Print: entry.GetPrint(), NamesOnly: entry.GetNamesOnly(),
			Share: entry.GetShare(),
		})
	}
	for i, entry := range message.GetWrites() {
		if t.Writes[i], err = parseWrite(entry); err != nil {
			return nil, err
		}
	}
	if conditions := len(message.GetConditions()); conditions > txn.TxnKeysMax {
		return nil, &txn.LimitError{Name: "keys of a transaction", Limit: txn.TxnKeysMax, Actual: uint64(conditions)}
	}
	for _, entry := range message.GetConditions() {
		t.Conditions = append(t.Conditions, txn.Condition{OID: string(entry.GetOid()), Present: entry.GetPresent(), Value: entry.GetValue()})
	}
	if t.Dependencies, err = parseDependencies(message.GetDependencies()); err != nil {
		return nil, err
	}
	return t, nil
}

func parseDependencies(messages []*pb.Attempt) (attempts []txn.Attempt, err error) {
	if len(messages) > txn.DependenciesMax {
		return nil, &txn.LimitError{Name: "dependencies of a transaction", Limit: txn.DependenciesMax, Actual: uint64(len(messages))}
	}
	for _, message := range messages {
		attempt, err := ParseAttempt(message)
		if err != nil {
			return nil, err
		}
		attempts = append(attempts, attempt)
	}
	return attempts, nil
}

func parseWrite(entry *pb.WriteEntry) (txn.WriteEntry, error) {
	write := txn.WriteEntry{OID: string(entry.GetOid()), Value: entry.GetValue(), Lasts: entry.GetLastsMillis()}
	switch kind := entry.GetKind(); {
	case kind == pb.WriteKind_WRITE_KIND_PUT_UNTIL && entry.GetUntil() != 0:
		write.Kind, write.Until = txn.Put, txn.Timestamp(entry.GetUntil())
	case kind == pb.WriteKind_WRITE_KIND_ADD_BOUNDED:
		write.Kind, write.Bounds = txn.Add, &txn.Bounds{Lower: entry.GetLower(), Upper: entry.GetUpper()}
	case kind >= 0 && kind <= pb.WriteKind_WRITE_KIND_SET_IF_ABSENT:
		write.Kind = txn.WriteKind(kind)
	default:
		return write, malformed("unknown write kind %d", kind)
	}
	return write, nil
}

// validate returns the transaction, or its first violation of an invariant or limit. The attempt must be valid. It
// drops dependencies, which only a primary may set.
func validate(t *txn.Transaction) (*txn.Transaction, error) {
	t.Dependencies = nil
	for _, check := range []func(*txn.Transaction) error{checkParticipants, checkReads, checkRanges, checkWrites, checkConditions} {
		if err := check(t); err != nil {
			return nil, err
		}
	}
	if len(t.Reads)+len(t.Writes)+len(t.Ranges)+len(t.Conditions) == 0 {
		return nil, malformed("a participant has no reads and no writes")
	}
	if err := CheckSize(t.Reads, t.Writes); err != nil {
		return nil, err
	}
	return t, nil
}

// CheckLimit returns a *txn.LimitError if actual exceeds limit.
func CheckLimit(name string, actual, limit int) error {
	if actual > limit {
		return &txn.LimitError{Name: name, Limit: uint64(limit), Actual: uint64(actual)}
	}
	return nil
}

// CheckSize returns a *txn.LimitError if a transaction has more than 50,000 keys or 16 MiB.
func CheckSize(reads []txn.ReadEntry, writes []txn.WriteEntry) error {
	keys, size := 0, 0
	next := 0
	for _, write := range writes {
		keys++
		size += len(write.OID) + len(write.Value)
	}
	for _, read := range reads {
		size += len(read.OID)
		for next < len(writes) && writes[next].OID < read.OID {
			next++
		}
		if next == len(writes) || writes[next].OID != read.OID {
			keys++
		}
	}
	if keys > txn.TxnKeysMax {
		return &txn.LimitError{Name: "keys of a transaction", Limit: txn.TxnKeysMax, Actual: uint64(keys)}
	}
	if size > txn.TxnBytesMax {
		return &txn.LimitError{Name: "bytes of a transaction", Limit: txn.TxnBytesMax, Actual: uint64(size)}
	}
	return nil
}

func checkParticipants(t *txn.Transaction) error {
	if count := len(t.Participants); count > txn.ParticipantsMax {
		return &txn.LimitError{Name: "participants of a transaction", Limit: txn.ParticipantsMax, Actual: uint64(count)}
	}
	for i, shard := range t.Participants {
		if shard == 0 || i > 0 && t.Participants[i-1] >= shard {
			return malformed("participants must be nonzero and in ascending order")
		}
	}
	if !slices.Contains(t.Participants, t.ID.Home) {
		return malformed("the home shard %d is not a participant", t.ID.Home)
	}
	return nil
}

func checkReads(t *txn.Transaction) error {
	for i := range t.Reads {
		oid := t.Reads[i].OID
		if err := txn.CheckOID(oid); err != nil {
			return err
		}
		if i > 0 && t.Reads[i-1].OID >= oid {
			return malformed("reads must be sorted by key, without duplicates")
		}
	}
	return nil
}

func checkRanges(t *txn.Transaction) error {
	for i := range t.Ranges {
		if err := t.Ranges[i].Check(); errors.Is(err, txn.ErrRange) {
			return malformed("%v", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func checkWrites(t *txn.Transaction) error {
	for i := range t.Writes {
		write := &t.Writes[i]
		if err := txn.CheckOID(write.OID); err != nil {
			return err
		}
		if err := txn.CheckValue(write.Value); err != nil {
			return err
		}
		if i > 0 && t.Writes[i-1].OID >= write.OID {
			return malformed("writes must be sorted by key, without duplicates")
		}
		if err := write.Check(); err != nil {
			return malformed("%v", err)
		}
	}
	return nil
}

func checkConditions(t *txn.Transaction) error {
	size := 0
	for i := range t.Conditions {
		condition := &t.Conditions[i]
		if err := txn.CheckOID(condition.OID); err != nil {
			return err
		}
		switch {
		case i > 0 && t.Conditions[i-1].OID >= condition.OID:
			return malformed("conditions must be sorted by key, without duplicates")
		case !condition.Present && len(condition.Value) > 0:
			return malformed("a condition expects a value for an absent key")
		}
		size += len(condition.OID) + len(condition.Value)
	}
	if size > txn.TxnBytesMax {
		return &txn.LimitError{Name: "bytes of a transaction", Limit: txn.TxnBytesMax, Actual: uint64(size)}
	}
	return nil
}

// PeekAttempt returns the attempt of a transaction without parsing the rest. It returns false if the attempt is invalid.
func PeekAttempt(message *pb.Transaction) (txn.Attempt, bool) {
	if message.GetAttempt() != nil {
		attempt, err := ParseAttempt(message.GetAttempt())
		return attempt, err == nil
	}
	fields := ReadFields(unwrapEncoded(message))
	if attempt, ok := ReadAttempt(fields.Bytes(transactionAttempt)); ok {
		return attempt, true
	}
	t, err := ParseTransaction(message) // the encoding is not canonical
	if err != nil {
		return txn.Attempt{}, false
	}
	return t.Attempt, true
}

// TransactionOf returns the shard's part of the transaction that a request prepares or commits in one phase, or nil.
func TransactionOf(request *pb.Request) *pb.Transaction {
	return cmp.Or(request.GetPrepareTxn().GetTransaction(), request.GetPrepareNow().GetTransaction(),
		request.GetCommitOnePhase().GetTransaction(), request.GetCommitNow().GetTransaction())
}
