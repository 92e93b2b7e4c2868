package faultproxy

import (
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Each direction of a connection buffers at most chunksMax chunks of up to chunkBytes, plus one chunk at either end.
const (
	chunkBytes = 8 << 10
	chunksMax  = 64
)

// connPair is a client's connection and the corresponding connection to the target.
type connPair struct {
	proxy          *Proxy
	client, target net.Conn
	seed           uint64
	done           chan struct{} // closed by reset
	once           sync.Once
	pipes          [2]*pipe // forward and backward
}

// pipe is one direction of a connPair.
type pipe struct {
	pair     *connPair
	forward  bool
	from, to net.Conn
	chunks   chan chunk
	damaged  atomic.Bool   // something was lost or altered
	cut      chan struct{} // closed by halfClose
	halfOnce sync.Once

	// The fields below belong to the writing goroutine.
	random *rand.Rand
	toFlip int // bytes until the next one is altered; 0: not chosen yet
}

type chunk struct {
	data    []byte
	arrived time.Time
}

func newPair(p *Proxy, client, target net.Conn) *connPair {
	c := &connPair{proxy: p, client: client, target: target, done: make(chan struct{})}
	for i := range c.pipes {
		w := &pipe{pair: c, forward: i == 0, from: client, to: target, chunks: make(chan chunk, chunksMax), cut: make(chan struct{})}
		if !w.forward {
			w.from, w.to = target, client
		}
		c.pipes[i] = w
	}
	return c
}

// run transmits both directions until both have ended.
func (c *connPair) run() {
	var work sync.WaitGroup
	for i, w := range c.pipes {
		w.random = rand.New(rand.NewPCG(c.proxy.options.Seed, c.seed<<1|uint64(i)))
		work.Go(w.read)
		work.Go(w.write)
	}
	work.Wait()
	c.reset()
}

// reset resets both connections, and reports whether they were still open.
func (c *connPair) reset() (done bool) {
	c.once.Do(func() {
		done = true
		close(c.done)
		reset(c.client)
		reset(c.target)
	})
	return done
}

// damagedBefore reports whether a direction was damaged under conditions that have ended.
func (c *connPair) damagedBefore(before, now Conditions) bool {
	for i, conditions := range [2][2]Condition{{before.Forward, now.Forward}, {before.Backward, now.Backward}} {
		if c.pipes[i].damaged.Load() && conditions[0].damages() && conditions[0] != conditions[1] {
			return true
		}
	}
	return false
}

// halfClose reports whether the forward direction was still open.
func (c *connPair) halfClose() (done bool) {
	w := c.pipes[0]
	w.halfOnce.Do(func() {
		done = true
		close(w.cut)
	})
	return done
}

// read reads incoming data. When the buffer is full it waits, which blocks the sender.
func (buf *pipe) read() {
	defer close(buf.chunks)
	for {
		data := make([]byte, chunkBytes)
		n, err := buf.from.Read(data)
		if n > 0 {
			select {
			case buf.chunks <- chunk{data[:n], time.Now()}:
			case <-buf.pair.done:
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// write transmits the data according to the conditions, and finally closes the direction.
func (buf *pipe) write() {
	defer buf.end()
	for {
		select {
		case next, more := <-buf.chunks:
			if !more || !buf.transmit(next) {
				return
			}
		case <-buf.cut:
			return
		case <-buf.pair.done:
			return
		}
	}
}

// halfCloser is a connection that can end one direction.
type halfCloser interface{ CloseWrite() error }

// end closes one direction. Data that the sender still sends is read and discarded.
func (buf *pipe) end() {
	select {
	case <-buf.pair.done:
		return // it was reset and not closed normally
	default:
	}
	if half, ok := buf.to.(halfCloser); ok {
		_ = half.CloseWrite() // it may be closed already
	} else {
		_ = buf.to.Close()
	}
	for p := range buf.chunks {
		buf.pair.proxy.counts.discarded.Add(uint64(len(p.data)))
	}
}

// transmit sends one chunk and reports whether the direction is still open.
func (buf *pipe) transmit(p chunk) bool {
	condition, alive := buf.await(p)
	counts := &buf.pair.proxy.counts
	switch {
	case !alive:
		return false
	case condition.Discard:
		counts.discarded.Add(uint64(len(p.data)))
		buf.damaged.Store(true)
		return true
	case condition.CorruptEvery > 0:
		counts.corrupted.Add(uint64(buf.corrupt(p.data, condition.CorruptEvery)))
	}
	if _, err := buf.to.Write(p.data); err != nil {
		buf.pair.reset()
		return false
	}
	if buf.forward {
		counts.forward.Add(uint64(len(p.data)))
	} else {
		counts.backward.Add(uint64(len(p.data)))
	}
	if condition.BytesPerSecond > 0 {
		return buf.sleep(time.Duration(len(p.data)) * time.Second / time.Duration(condition.BytesPerSecond))
	}
	return true
}

// await waits until a chunk is due. The conditions may change meanwhile; await returns the final ones.
func (buf *pipe) await(p chunk) (Condition, bool) {
	jitter := buf.random.Float64()
	held, delayed := &buf.pair.proxy.counts.held, &buf.pair.proxy.counts.delayed // nil once this chunk has been counted
	for {
		conditions, changed := buf.pair.proxy.currentConditions()
		condition := conditions.Backward
		if buf.forward {
			condition = conditions.Forward
		}
		due := p.arrived.Add(condition.Delay + time.Duration(jitter*float64(condition.Jitter)))
		wait := time.Until(due)
		if !condition.Hold && wait <= 0 {
			return condition, true
		}
		timer := time.NewTimer(max(wait, 0))
		expired := timer.C
		if condition.Hold {
			expired, held = nil, countOnce(held)
		} else {
			delayed = countOnce(delayed)
		}
		select {
		case <-expired:
		case <-changed:
		case <-buf.cut:
			timer.Stop()
			return condition, false
		case <-buf.pair.done:
			timer.Stop()
			return condition, false
		}
		timer.Stop()
	}
}

// countOnce increments a counter unless it is nil, and returns nil for the next call.
func countOnce(counter *atomic.Uint64) *atomic.Uint64 {
	if counter != nil {
		counter.Add(1)
	}
	return nil
}

func (buf *pipe) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-buf.cut:
	case <-buf.pair.done:
	}
	return false
}

// corrupt flips one bit per the given number of bytes, on average, and returns the number of changed bytes.
func (buf *pipe) corrupt(data []byte, every int) int {
	altered := 0
	for at := 0; ; {
		if buf.toFlip == 0 {
			buf.toFlip = 1 + buf.random.IntN(2*every)
		}
		if at+buf.toFlip > len(data) {
			buf.toFlip -= len(data) - at
			return altered
		}
		at += buf.toFlip
		buf.toFlip = 0
		data[at-1] ^= 1 << buf.random.IntN(8)
		buf.damaged.Store(true)
		altered++
	}
}
