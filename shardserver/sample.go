package shardserver

import (
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/plan/balance"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// samplePageBytes limits the values that one page of a walk reads.
	samplePageBytes = 4 << 20
	// recordingLifetime is how long requests are recorded after an operator has asked for them.
	recordingLifetime = 30 * time.Second
	// storedRowBytes is about what a stored row has in addition to its key and value.
	storedRowBytes = 20
)

// logicalBytes returns the size of the keys and their newest values. After a spill it is an estimate, which counts
// recently overwritten and deleted values too.
func (s *Server) logicalBytes() uint64 {
	status := s.primary.SpillStatus()
	if !status.Spilled {
		return uint64(status.LogicalBytes)
	}
	return uint64(status.LogicalBytes + max(s.disk.stats.RowBytes-storedRowBytes*s.disk.stats.Rows, 0))
}

// sampleCall describes the shard's keys or requests, for package balance. The result is only a hint, so it needs no
// read barrier.
type sampleCall struct {
	*call
	request *pb.SampleRequest
	plan    placement.Plan
	page    *history.Scan // nil unless it walks
}

func (c *call) parseSample(request *pb.SampleRequest) (*sampleCall, error) {
	plan, err := wire.ParsePlacement(request.GetPlacement())
	sample := &sampleCall{call: c, request: request, plan: plan}
	if request.GetWalk() {
		rest := txn.Range{From: string(request.GetFrom())}
		sample.page = &history.Scan{Range: rest, At: newestVersion, Bytes: samplePageBytes}
	}
	return sample, err
}

func (c *sampleCall) begin() {
	s := c.server
	if err := s.checkServing(); err != nil {
		c.fail(err)
		return
	}
	if c.request.GetShare() != s.state.Share() {
		c.failf(pb.Code_CODE_STALE, "shard %d serves other slots than the caller's map says", s.options.Shard)
		return
	}
	response := &pb.SampleResponse{Bytes: s.logicalBytes()}
	if c.request.GetRequests() {
		r := s.recordRequests(c.request.GetRestart())
		response.Requests, response.RequestKeys = r.requests, slices.Clone(r.keys)
		response.RecordedMillis = uint64(s.loop.Now().Sub(r.began).Milliseconds())
	}
	var page history.Page
	if c.page != nil {
		page = s.primary.PageAt(*c.page)
	}
	c.replyWith(func() *pb.Response {
		if c.page != nil {
			c.summarize(page, response)
		}
		return &pb.Response{Body: &pb.Response_Sample{Sample: response}}
	})
}

func (c *sampleCall) summarize(page history.Page, into *pb.SampleResponse) {
	runs, total := make([]balance.Run, len(page.Found)), uint64(0)
	into.SlotBytes, into.Next = make([]uint64, placement.SlotCount), []byte(page.Covers.To)
	for i, found := range page.Found {
		bytes := uint64(len(found.OID) + len(found.Value.Value))
		runs[i], total = balance.Run{Key: found.OID, Bytes: bytes}, total+bytes
		into.SlotBytes[c.plan.Slot(found.OID)] += bytes
	}
	for _, run := range balance.Coarsen(runs, max(into.GetBytes(), total)) {
		into.Runs = append(into.Runs, &pb.KeyRun{Key: []byte(run.Key), Bytes: run.Bytes})
	}
}

// recording is a uniform sample of the requests of one term, and so of one set of slots.
type recording struct {
	began    time.Time
	env      env.Env
	requests uint64
	// keys has a key of one in every stride requests, in the order of their arrival.
	keys   [][]byte
	stride int
}

// recordRequests returns the current recording. It starts one if there is none, or if restart is set.
func (s *Server) recordRequests(restart bool) *recording {
	t := s.term
	if t.recording == nil || restart {
		t.recording = &recording{began: s.loop.Now(), env: s.options.Env, stride: 1}
	}
	return t.recording
}

// recordRequest adds a request to the recording, if there is one.
func (s *Server) recordRequest(work handler) {
	switch t := s.term; {
	case t == nil || t.recording == nil:
	case s.loop.Now().Sub(t.recording.began) > recordingLifetime:
		t.recording = nil
	default:
		t.recording.add(work)
	}
}

func (r *recording) add(work handler) {
	key, found := r.drawKey(work)
	if !found {
		return
	}
	r.requests++
	if r.draw(r.stride) > 0 {
		return
	}
	r.keys = append(r.keys, []byte(key))
	if len(r.keys) == 2*balance.SampleKeys {
		for i := range balance.SampleKeys {
			r.keys[i] = r.keys[2*i+r.draw(2)]
		}
		r.keys, r.stride = r.keys[:balance.SampleKeys], 2*r.stride
	}
}

// draw returns a random number below n.
func (r *recording) draw(n int) int { return int(r.env.Uint64() % uint64(n)) }

// drawKey returns one of the keys of a read or a commit.
func (r *recording) drawKey(work handler) (key string, found bool) {
	switch work := work.(type) {
	case reader:
		target := work.target()
		if target.scan != nil {
			return target.scan.Range.From, true
		}
		return target.oids[r.draw(len(target.oids))], true
	case *prepareCall:
		if writes := work.txn.Writes; len(writes) > 0 {
			return writes[r.draw(len(writes))].OID, true
		}
		if reads := work.txn.Reads; len(reads) > 0 {
			return reads[r.draw(len(reads))].OID, true
		}
		if conditions := work.txn.Conditions; len(conditions) > 0 {
			return conditions[r.draw(len(conditions))].OID, true
		}
	}
	return "", false
}
