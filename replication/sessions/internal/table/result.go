package table

import "encoding/binary"

// resultVersion is the first byte of every result.
const resultVersion = 1

// Status is the outcome of one attempt, that is, one log entry. Except for StatusRegistered and StatusExecuted, this
// attempt had no effect; each status says whether another attempt of the same request may have one.
type Status uint8

// The second byte of every result.
const (
	// StatusRegistered: a session was created.
	StatusRegistered Status = iota + 1
	// StatusExecuted: this attempt or an earlier one was executed; the result has its reply.
	StatusExecuted
	// StatusReplyDropped: an earlier attempt was executed; its reply is no longer cached.
	StatusReplyDropped
	// StatusSessionDropped: the session was evicted or never existed. An earlier attempt may have been executed; later
	// ones will not be.
	StatusSessionDropped
	// StatusBelowWindow: the client has acknowledged this number. An earlier attempt may have been executed; later ones
	// will not be.
	StatusBelowWindow
	// StatusAboveWindow: this number is beyond the end of the window. No earlier attempt was executed; a later one may
	// be.
	StatusAboveWindow
	// StatusMalformed: the operation is invalid or from another version. It is never executed.
	StatusMalformed
)

// resultHeaderBytes is the length of a result without the reply itself.
const resultHeaderBytes = 2 + 8

// Result is the decoded result of Table.Apply for one operation.
type Result struct {
	Status Status
	// Session and Window are set with StatusRegistered: the session's id, and how many request numbers it may have
	// open at once.
	Session uint64
	Window  int
	// Op is set with StatusExecuted and StatusReplyDropped: where the request was executed.
	Op uint64
	// Reply is set with StatusExecuted: the state machine's result.
	Reply []byte
	// Lowest is set with StatusBelowWindow and StatusAboveWindow: the beginning of the window.
	Lowest uint64
}

// ReadResult decodes a result; ok is false if data is not one. The Reply shares data's memory.
func ReadResult(data []byte) (r Result, ok bool) {
	if len(data) < 2 || data[0] != resultVersion {
		return Result{}, false
	}
	r.Status = Status(data[1])
	rest := data[2:]
	switch r.Status {
	case StatusRegistered:
		if len(rest) != 12 {
			return Result{}, false
		}
		r.Session, r.Window = binary.LittleEndian.Uint64(rest), int(binary.LittleEndian.Uint32(rest[8:]))
		return r, r.Session > 0 && r.Window > 0 && r.Window <= WindowLimit
	case StatusExecuted:
		if len(rest) < 8 {
			return Result{}, false
		}
		r.Op, r.Reply = binary.LittleEndian.Uint64(rest), rest[8:len(rest):len(rest)]
		return r, true
	case StatusReplyDropped, StatusBelowWindow, StatusAboveWindow:
		if len(rest) != 8 {
			return Result{}, false
		}
		if number := binary.LittleEndian.Uint64(rest); r.Status == StatusReplyDropped {
			r.Op = number
		} else {
			r.Lowest = number
		}
		return r, true
	case StatusSessionDropped, StatusMalformed:
		return r, len(rest) == 0
	}
	return Result{}, false
}

func encodeRegistered(session uint64, window int) []byte {
	data := append(make([]byte, 0, 14), resultVersion, byte(StatusRegistered))
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(data, session), uint32(window))
}

// encodeExecuted encodes a reply. The same bytes are returned, cached, and returned for duplicates.
func encodeExecuted(op uint64, reply []byte) []byte {
	return append(encodeWithNumber(StatusExecuted, op, len(reply)), reply...)
}

// encodeWithNumber encodes a result with a number, and reserves capacity for extra bytes.
func encodeWithNumber(status Status, number uint64, capacity int) []byte {
	data := append(make([]byte, 0, resultHeaderBytes+capacity), resultVersion, byte(status))
	return binary.LittleEndian.AppendUint64(data, number)
}

func encodeStatus(status Status) []byte { return []byte{resultVersion, byte(status)} }
