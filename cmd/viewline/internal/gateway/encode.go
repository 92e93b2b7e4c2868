package gateway

import (
	"cmp"
	"encoding/json"
	"strconv"

	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
)

// The approximate size of an item's JSON without its key and value, and that of the rest of a small readResponse.
const (
	itemJSONBytes     = 64
	envelopeJSONBytes = 256
)

// readEncoder writes a readResponse as json.Marshal would, in one pass over the keys and values. It reserves their
// plain size in advance, and what their escapes add after each item.
type readEncoder struct {
	text     []byte
	reserve  func(bytes int) error
	reserved int
	err      error
}

// encodeRead encodes all of a reader's response but its turn. The caller must call finish.
func encodeRead(r *reader, reserve func(bytes int) error) (*readEncoder, error) {
	e := &readEncoder{reserve: reserve, reserved: r.bytes + r.items*itemJSONBytes + envelopeJSONBytes}
	if err := reserve(e.reserved); err != nil {
		return nil, err
	}
	e.text = make([]byte, 0, e.reserved)
	e.timestamp(`{"at":`, r.response.At)
	e.items(`,"keys":`, r.response.Keys)
	e.literal(`,"ranges":[`)
	for i, p := range r.response.Ranges {
		e.separate(i)
		e.items(`{"items":`, p.Items)
		e.marshal(`,"next":`, p.Next)
		e.literal("}")
	}
	e.marshal(`],"seen":`, &r.response.Seen)
	return e, e.err
}

// finish adds the turn, unless it is nil, and returns the body.
func (e *readEncoder) finish(turn *readSet) ([]byte, error) {
	if turn != nil {
		e.marshal(`,"turn":`, turn)
	}
	e.literal("}\n")
	return e.text, e.err
}

func (e *readEncoder) items(before string, items []item) {
	e.literal(before)
	e.literal("[")
	for i := 0; i < len(items) && e.err == nil; i++ {
		e.separate(i)
		e.item(&items[i])
		if excess := len(e.text) - e.reserved; excess > 0 {
			e.reserved += excess
			e.err = e.reserve(excess)
		}
	}
	e.literal("]")
}

func (e *readEncoder) item(it *item) {
	e.literal(`{"key":`)
	e.text = strictjson.AppendBytes(e.text, it.Key, strictjson.HTMLEscapes)
	e.literal(`,"value":`)
	if it.Value == nil {
		e.literal("null")
	} else {
		e.text = strictjson.AppendBytes(e.text, *it.Value, strictjson.HTMLEscapes)
	}
	if it.Version != 0 {
		e.timestamp(`,"version":`, it.Version)
	}
	if it.Expires != 0 {
		e.timestamp(`,"expires":`, it.Expires)
	}
	e.literal("}")
}

func (e *readEncoder) literal(text string) { e.text = append(e.text, text...) }

// separate precedes the element of a list that has an index.
func (e *readEncoder) separate(index int) {
	if index > 0 {
		e.literal(",")
	}
}

func (e *readEncoder) timestamp(before string, t timestamp) {
	e.literal(before)
	e.literal(`"`)
	e.text = strconv.AppendUint(e.text, uint64(t), 10)
	e.literal(`"`)
}

func (e *readEncoder) marshal(before string, value any) {
	text, err := json.Marshal(value)
	e.literal(before)
	e.text = append(e.text, text...)
	e.err = cmp.Or(e.err, err)
}
