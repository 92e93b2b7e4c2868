package raft

import (
	"context"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"
)

// pipeline sends entries to one follower without waiting for earlier responses. It closes when a request is lost. The
// library learns that from the next AppendEntries, and falls back to one request at a time. Completing the future with
// an error would be wrong, because the library counts that as contact with the follower.
type pipeline struct {
	rpc      *rpc
	id       hraft.ServerID
	ctx      context.Context
	cancel   context.CancelFunc
	inFlight chan *appendFuture
	done     chan hraft.AppendFuture
	ended    sync.WaitGroup
	reported appendPosition // by the last request
}

// appendPosition is what a follower knows after it has accepted an AppendEntries request. It forgets the commit index
// when it restarts.
type appendPosition struct{ runID, last, commit uint64 }

// appendFuture implements hraft.AppendFuture for an in-flight request.
type appendFuture struct {
	call     *call
	sent     uint64
	start    time.Time
	request  *hraft.AppendEntriesRequest
	response *hraft.AppendEntriesResponse
}

func (f *appendFuture) Error() error                           { return nil }
func (f *appendFuture) Start() time.Time                       { return f.start }
func (f *appendFuture) Request() *hraft.AppendEntriesRequest   { return f.request }
func (f *appendFuture) Response() *hraft.AppendEntriesResponse { return f.response }

// AppendEntriesPipeline begins a pipeline.
func (rpcs *rpc) AppendEntriesPipeline(id hraft.ServerID, _ hraft.ServerAddress) (hraft.AppendPipeline, error) {
	p := &pipeline{
		rpc: rpcs, id: id, inFlight: make(chan *appendFuture, rpcs.options.InFlightMax-2), done: make(chan hraft.AppendFuture, rpcs.options.InFlightMax),
	}
	p.ctx, p.cancel = context.WithCancel(rpcs.ctx)
	p.ended.Go(p.receiveResponses)
	return p, nil
}

// AppendEntries sends all entries of a request, in parts of at most BatchBytesMax. The library would send a remainder
// only with the next proposal, or after CommitInterval.
func (p *pipeline) AppendEntries(
	request *hraft.AppendEntriesRequest, response *hraft.AppendEntriesResponse,
) (hraft.AppendFuture, error) {
	for rest := *request; ; {
		part := rest
		if err := p.rpc.log.fill(&part, p.rpc.options.BatchBytesMax); err != nil {
			return nil, err
		}
		limitAppend(&part, p.rpc.options.BatchBytesMax)
		if len(part.Entries) == len(rest.Entries) {
			return p.send(&part, response)
		}
		if _, err := p.send(&part, new(hraft.AppendEntriesResponse)); err != nil {
			return nil, err
		}
		last := part.Entries[len(part.Entries)-1]
		rest.PrevLogEntry, rest.PrevLogTerm, rest.Entries = last.Index, last.Term, rest.Entries[len(part.Entries):]
	}
}

// send sends one request. It blocks while too many requests are in flight.
//
// An idle leader repeats its commit index every CommitInterval. A request that tells the follower nothing new is not
// sent, since the pipeline closes unless the previous one succeeds. It is sent if a follower is in a later term, because
// the library ignores the term in the response to a heartbeat. The library does not use the returned future.
func (p *pipeline) send(
	request *hraft.AppendEntriesRequest, response *hraft.AppendEntriesResponse,
) (hraft.AppendFuture, error) {
	if p.ctx.Err() != nil {
		return nil, hraft.ErrPipelineShutdown
	}
	f := &appendFuture{sent: p.rpc.reads.now(), start: time.Now(), request: request, response: response}
	position := appendPosition{p.rpc.runIDOf(peerOf(p.id)), request.PrevLogEntry + uint64(len(request.Entries)), request.LeaderCommitIndex}
	if len(request.Entries) == 0 && position == p.reported && p.rpc.followerTerm.Load() <= request.Term {
		return f, nil
	}
	message := encodeAppend(request)
	if p.reported.runID != 0 && position.runID != p.reported.runID { // the follower may have another log now
		message.LastCommand = p.rpc.log.lastCommand(request.PrevLogEntry)
	}
	p.reported = position
	var err error
	if f.call, err = p.rpc.begin(p.id, message); err != nil {
		return nil, err
	}
	select {
	case p.inFlight <- f:
		return f, nil
	case <-p.ctx.Done():
		p.rpc.end(f.call)
		return nil, hraft.ErrPipelineShutdown
	}
}

// receiveResponses handles responses in request order.
func (p *pipeline) receiveResponses() {
	defer p.cancel()
	for {
		select {
		case f := <-p.inFlight:
			m, err := p.rpc.awaitAppend(p.ctx, f.call, f.request)
			if err != nil {
				return
			}
			p.rpc.handleAppendResponse(p.id, f.request, m, f.sent, f.response)
			if p.rpc.awaitOwnCopy(f.request) != nil {
				return
			}
			select {
			case p.done <- f:
			case <-p.ctx.Done():
				return
			}
			if !f.response.Success { // the library reads no more responses, so further requests would block forever
				return
			}
		case <-p.ctx.Done():
			return
		}
	}
}

// Consumer returns the completed futures.
func (p *pipeline) Consumer() <-chan hraft.AppendFuture { return p.done }

// Close closes the pipeline and abandons the requests in flight.
func (p *pipeline) Close() error {
	p.cancel()
	p.ended.Wait()
	for {
		select {
		case f := <-p.inFlight:
			p.rpc.end(f.call)
		default:
			return nil
		}
	}
}
