package env

import (
	"context"
	"sync"
)

// Group is a sync.WaitGroup whose waiting an Env does. The zero value is ready for use.
type Group struct {
	mu      sync.Mutex
	running int
	idle    chan struct{} // closed when running is 0; nil while there is no waiter
}

// Go runs a function concurrently, as a part of the group.
func (g *Group) Go(e Env, run func()) {
	g.mu.Lock()
	g.running++
	g.mu.Unlock()
	e.Go(func() {
		defer g.done()
		run()
	})
}

func (g *Group) done() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	if g.running == 0 && g.idle != nil {
		close(g.idle)
		g.idle = nil
	}
}

// Wait waits until all functions of the group have returned.
func (g *Group) Wait(e Env) {
	g.mu.Lock()
	if g.running == 0 {
		g.mu.Unlock()
		return
	}
	if g.idle == nil {
		g.idle = make(chan struct{})
	}
	idle := g.idle
	g.mu.Unlock()
	Receive(context.Background(), e, idle)
}
