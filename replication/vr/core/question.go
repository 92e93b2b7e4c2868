package core

// resendDoublingsMax bounds the exponential backoff of resends.
const resendDoublingsMax = 3

// retryTimer schedules resends with exponential backoff. Without backoff, a slow link or disk would be saturated by
// duplicates and the responses to them.
type retryTimer struct {
	// ticks counts since the last send and age since the first; retries counts the resends.
	ticks, age, retries int
}

// due counts a tick, and reports whether it is time to resend.
func (p *retryTimer) due(wait int) bool {
	p.ticks++
	p.age++
	if p.ticks < wait<<min(p.retries, resendDoublingsMax) {
		return false
	}
	p.ticks = 0
	p.retries++
	return true
}

// recordResponse resets the timer. The next request waits at least as long as this response took, up to the backoff
// limit.
func (p *retryTimer) recordResponse(wait int) {
	doublings := 0
	for doublings < resendDoublingsMax && wait<<doublings <= p.age {
		doublings++
	}
	*p = retryTimer{retries: doublings}
}

// pendingRequest is a request for entries that is retried with one replica after another. Its nonce stays the same as
// long as its content does, so any of those replicas may respond, however late. Only the first response counts.
type pendingRequest struct {
	retryTimer
	nonce uint64 // 0: no request is pending
	first OpNumber
}

// open starts or resends a request for the entries from first on.
func (q *pendingRequest) open(first OpNumber, rand func() uint64) {
	if q.nonce == 0 || q.first != first {
		q.nonce, q.first, q.age = rand(), first, 0
	}
	q.ticks = 0
}

// accept reports whether a message responds to the request, and completes the request if so.
func (q *pendingRequest) accept(m *Message, wait int) bool {
	if q.nonce == 0 || m.Nonce != q.nonce {
		return false
	}
	q.nonce = 0
	q.recordResponse(wait)
	return true
}
