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
func (w *pipe) read() {
	defer close(w.chunks)
	for {
		data := make([]byte, chunkBytes)
		n, err := w.from.Read(data)
		if n > 0 {
			select {
			case w.chunks <- chunk{data[:n], time.Now()}:
			case <-w.pair.done:
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// write transmits the data according to the conditions, and finally closes the direction.
func (w *pipe) write() {
	defer w.end()
	for {
		select {
		case next, more := <-w.chunks:
			if !more || !w.transmit(next) {
				return
			}
		case <-w.cut:
			return
		case <-w.pair.done:
			return
		}
	}
}

// end closes one direction. Data that the sender still sends is read and discarded.
func (w *pipe) end() {
	select {
	case <-w.pair.done:
		return // it was reset and not closed normally
	default:
	}
	if half, ok := w.to.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // it may be closed already
	} else {
		_ = w.to.Close()
	}
	for p := range w.chunks {
		w.pair.proxy.counts.discarded.Add(uint64(len(p.data)))
	}
}

// transmit sends one chunk and reports whether the direction is still open.
func (w *pipe) transmit(p chunk) bool {
	condition, alive := w.await(p)
	counts := &w.pair.proxy.counts
	switch {
	case !alive:
		return false
	case condition.Discard:
		counts.discarded.Add(uint64(len(p.data)))
		w.damaged.Store(true)
		return true
	case condition.CorruptEvery > 0:
		counts.corrupted.Add(uint64(w.corrupt(p.data, condition.CorruptEvery)))
	}
	if _, err := w.to.Write(p.data); err != nil {
		w.pair.reset()
		return false
	}
	if w.forward {
		counts.forward.Add(uint64(len(p.data)))
	} else {
		counts.backward.Add(uint64(len(p.data)))
	}
	if condition.BytesPerSecond > 0 {
		return w.sleep(time.Duration(len(p.data)) * time.Second / time.Duration(condition.BytesPerSecond))
	}
	return true
}

// await waits until a chunk is due. The conditions may change meanwhile; await returns the final ones.
func (w *pipe) await(p chunk) (Condition, bool) {
	jitter := w.random.Float64()
	held, delayed := &w.pair.proxy.counts.held, &w.pair.proxy.counts.delayed // nil once this chunk has been counted
	for {
		conditions, changed := w.pair.proxy.currentConditions()
		condition := conditions.Backward
		if w.forward {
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
		case <-w.cut:
			timer.Stop()
			return condition, false
		case <-w.pair.done:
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

func (w *pipe) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-w.cut:
	case <-w.pair.done:
	}
	return false
}

// corrupt flips one bit per the given number of bytes, on average, and returns the number of changed bytes.
func (w *pipe) corrupt(data []byte, every int) int {
	altered := 0
	for at := 0; ; {
		if w.toFlip == 0 {
			w.toFlip = 1 + w.random.IntN(2*every)
		}
		if at+w.toFlip > len(data) {
			w.toFlip -= len(data) - at
			return altered
		}
		at += w.toFlip
		w.toFlip = 0
		data[at-1] ^= 1 << w.random.IntN(8)
		w.damaged.Store(true)
		altered++
	}
}
