package gateway

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

const (
	defaultPageKeys = 1000
	// pageBytes is the size of a response at which its scans stop.
	pageBytes = 4 << 20
)

// keyRange is a range of keys, given by a prefix or by bounds.
type keyRange struct {
	Prefix strictjson.Bytes `json:"prefix,omitzero"`
	From   strictjson.Bytes `json:"from,omitzero"`
	To     strictjson.Bytes `json:"to,omitzero"`
}

func (r keyRange) isSet() bool { return r.Prefix != nil || r.From != nil || r.To != nil }

func (r keyRange) bounds() clerk.Range {
	if r.Prefix != nil {
		return clerk.Prefix(string(r.Prefix))
	}
	return clerk.Range{From: string(r.From), To: string(r.To)}
}

func (r keyRange) validate() error {
	if !r.isSet() || r.Prefix != nil && (r.From != nil || r.To != nil) {
		return errorf(codeInvalid, `a range has either prefix, or from and to; for all keys, use "prefix": ""`)
	}
	if err := r.bounds().Check(); err != nil {
		return errorf(codeInvalid, "%v", err)
	}
	return nil
}

// validateKey checks a key in a JSON body.
func validateKey(key strictjson.Bytes) error {
	if len(key) == 0 {
		return errorf(codeInvalid, "the key is missing or empty")
	}
	return txn.CheckOID(string(key))
}

// scanRequest asks for one page of a range.
type scanRequest struct {
	keyRange
	Limit    int  `json:"limit,omitzero"`
	Reverse  bool `json:"reverse,omitzero"`
	KeysOnly bool `json:"keys_only,omitzero"`
}

type readRequest struct {
	Keys   []strictjson.Bytes `json:"keys"`
	Ranges []scanRequest      `json:"ranges"`
	At     timestamp          `json:"at"`
	Age    duration           `json:"age"`
}

// item is a key with its value, which is null if the key is absent or the value was not requested.
type item struct {
	Key     strictjson.Bytes  `json:"key"`
	Value   *strictjson.Bytes `json:"value"`
	Version timestamp         `json:"version,omitzero"`
	Expires timestamp         `json:"expires,omitzero"`
}

type page struct {
	Items []item `json:"items"`
	// Next is the rest of the range, or nil.
	Next *scanRequest `json:"next"`
}

// readResponse is written by encodeRead, which a test compares with these tags.
type readResponse struct {
	At     timestamp `json:"at"`
	Keys   []item    `json:"keys"`
	Ranges []page    `json:"ranges"`
	Seen   readSet   `json:"seen"`
	Turn   *readSet  `json:"turn,omitempty"`
}

func (r *readRequest) validate() error {
	if r.At != 0 && r.Age != 0 {
		return errorf(codeInvalid, "give at or age, not both")
	}
	if len(r.Keys) > txn.KeysMax || len(r.Ranges) > txn.RangesMax {
		return errorf(codeLimit, "the read has %d keys and %d ranges; the limits are %d and %d", len(r.Keys), len(r.Ranges), txn.KeysMax, txn.RangesMax)
	}
	for i, key := range r.Keys {
		if err := validateKey(key); err != nil {
			return fmt.Errorf("keys[%d]: %w", i, err)
		}
	}
	for i, scan := range r.Ranges {
		if err := scan.validate(); err != nil {
			return fmt.Errorf("ranges[%d]: %w", i, err)
		}
		if scan.Limit < 0 || scan.Limit > txn.KeysMax {
			return errorf(codeInvalid, "ranges[%d]: limit must be between 1 and %d", i, txn.KeysMax)
		}
	}
	return nil
}

func (r *readRequest) keys() (keys []string) {
	for _, key := range r.Keys {
		keys = append(keys, string(key))
	}
	return keys
}

func (c *call) read() error {
	var request readRequest
	body, err := c.readBody(bodyBytesMax)
	if err != nil {
		return err
	}
	if err := decodeRequest(body, &request); err != nil {
		return err
	}
	if err := request.validate(); err != nil {
		return err
	}
	result, err := c.await(body, c.readFootprint(&request), func(ctx context.Context, c *call) (any, error) {
		return c.runRead(ctx, &request)
	})
	if err != nil {
		return err
	}
	response, err := result.(*readEncoder).finish(c.parkTurn())
	if err != nil {
		return err
	}
	return c.send(http.StatusOK, jsonType, response)
}

// runRead also encodes and reserves the response, which a job may hold until its next request.
func (c *call) runRead(ctx context.Context, request *readRequest) (*readEncoder, error) {
	read := c.readSnapshot
	if c.r.Header.Get(turnHeader) != "" {
		read = c.readWithTurn
	}
	r, err := read(ctx, request)
	if err != nil {
		return nil, err
	}
	return encodeRead(r, c.reserve)
}

func (c *call) readSnapshot(ctx context.Context, request *readRequest) (*reader, error) {
	r := newReader()
	view := func(s *clerk.Snapshot) error { return r.read(ctx, s, request) }
	if request.At != 0 {
		return r, c.clerk.ViewAt(ctx, txn.Timestamp(request.At), view)
	}
	return r, c.clerk.ViewAgo(ctx, time.Duration(request.Age), view)
}

// reader builds the response to a read.
type reader struct {
	response     readResponse
	found        findings
	items, bytes int
}

func newReader() *reader {
	return &reader{found: newFindings(), response: readResponse{Keys: []item{}, Ranges: []page{}}}
}

func (r *reader) read(ctx context.Context, s *clerk.Snapshot, request *readRequest) error {
	seen := &r.response.Seen
	seen.keys = request.keys()
	objects, err := s.Objects(callopt.WithSplitReads(ctx, false), seen.keys...)
	if err != nil {
		return err
	}
	for _, key := range seen.keys {
		object, present := objects[key]
		object.OID = key
		r.response.Keys = append(r.response.Keys, r.add(object, present))
		if r.bytes > txn.TxnBytesMax {
			return errorf(codeLimit, "the keys and values exceed the limit of %d bytes; read fewer keys, and pass at to stay in one snapshot", txn.TxnBytesMax)
		}
	}
	for _, scan := range request.Ranges {
		p, err := r.scan(ctx, s, scan)
		if err != nil {
			return err
		}
		r.response.Ranges = append(r.response.Ranges, p)
	}
	r.response.At, seen.sum = timestamp(s.Timestamp()), r.found.sum()
	return nil
}

func (r *reader) add(object clerk.Object, hasValue bool) item {
	r.found.add(object, hasValue)
	r.items++
	r.bytes += len(object.OID) + len(object.Value)
	return item{strictjson.Bytes(object.OID), optionalBytes(object.Value, hasValue), timestamp(object.Version), timestamp(object.Expires)}
}

// scan reads one page. The part of the range that it covers and the page's Next have no gap between them, so the read
// sets of all pages together exclude phantoms in the whole range.
func (r *reader) scan(ctx context.Context, s *clerk.Snapshot, request scanRequest) (page, error) {
	full := func() bool { return r.items >= txn.KeysMax || r.bytes >= pageBytes }
	p, covered, limit := page{Items: []item{}}, request.bounds(), cmp.Or(request.Limit, defaultPageKeys)
	if full() {
		p.Next = &request
		return p, nil
	}
	for object, err := range s.Scan(ctx, covered, clerk.ScanOptions{Limit: limit + 1, Reverse: request.Reverse, KeysOnly: request.KeysOnly}) {
		if err != nil {
			return p, err
		}
		if len(p.Items) < limit && !full() {
			p.Items = append(p.Items, r.add(object, !request.KeysOnly))
			continue
		}
		rest, last := covered, string(p.Items[len(p.Items)-1].Key)
		if request.Reverse {
			covered.From, rest.To = last, last
		} else {
			covered.To, rest.From = txn.Successor(last), txn.Successor(last)
		}
		request.keyRange = keyRange{From: strictjson.Bytes(rest.From), To: strictjson.Bytes(rest.To)}
		p.Next = &request
		break
	}
	r.found.endRange()
	r.response.Seen.ranges = append(r.response.Seen.ranges, readRange{covered, request.Reverse, request.KeysOnly})
	return p, nil
}
