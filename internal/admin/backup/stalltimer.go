package backup

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
)

// StallTimer cancels a scan that has waited too long for the cluster.
type StallTimer struct {
	timeout time.Duration
	timer   *time.Timer
	cancel  context.CancelFunc
	expired atomic.Bool
}

// WithStallTimer returns a context for a scan, and the running timer that cancels it. The caller must call Close.
func WithStallTimer(ctx context.Context, timeout time.Duration) (context.Context, *StallTimer) {
	ctx, cancel := context.WithCancel(ctx)
	s := &StallTimer{timeout: timeout, cancel: cancel}
	s.timer = time.AfterFunc(timeout, func() {
		s.expired.Store(true)
		cancel()
	})
	return ctx, s
}

// Pause stops the timer while the caller processes what it has read.
func (s *StallTimer) Pause() { s.timer.Stop() }

// Restart begins the next wait.
func (s *StallTimer) Restart() { s.timer.Reset(s.timeout) }

// Close releases the timer and the context.
func (s *StallTimer) Close() {
	s.timer.Stop()
	s.cancel()
}

// Explain replaces the error of a scan that the timer has cancelled with clerk.ErrUnavailable.
func (s *StallTimer) Explain(err error) error {
	if err != nil && s.expired.Load() {
		return fmt.Errorf("the cluster has not responded for %v: %w", s.timeout, clerk.ErrUnavailable)
	}
	return err
}
