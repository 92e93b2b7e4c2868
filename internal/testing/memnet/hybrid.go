package memnet

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
)

// Hybrid is in memory for callers in a testing/synctest bubble, and TCP for all others. With one Hybrid for a package, the same
// test helpers serve tests in virtual time and tests of real sockets.
type Hybrid struct {
	memory *Network
	pinned atomic.Bool
}

// NewHybrid returns a Hybrid with an empty in-memory network.
func NewHybrid() *Hybrid { return &Hybrid{memory: New()} }

// inBubble relies on the documented start of a bubble's clock, the year 2000.
func (h *Hybrid) inBubble() bool { return h.pinned.Load() || time.Now().Year() < 2020 }

// PinToMemory keeps all callers in memory until unpin is called, for a bubble whose clock advances to the present.
func (h *Hybrid) PinToMemory() (unpin func()) {
	h.pinned.Store(true)
	return func() { h.pinned.Store(false) }
}

// Listen is Network.Listen or net.Listen.
func (h *Hybrid) Listen(address string) (net.Listener, error) {
	if h.inBubble() {
		return h.memory.Listen(address)
	}
	return net.Listen("tcp", address)
}

// Dial is Network.Dial or net.Dial.
func (h *Hybrid) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	if h.inBubble() {
		return h.memory.Dial(ctx, from, to)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", to)
}

// DialContext is Dial for an http.Transport.
func (h *Hybrid) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return h.Dial(ctx, "", address)
}

// DialOption makes a gRPC client connect with Dial.
func (h *Hybrid) DialOption() grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) { return h.Dial(ctx, "", to) })
}
