package main

import (
	"io"
	"os"
	"sync"
	"time"
)

// noticeDelay is how long a command waits before it shows a notice.
const noticeDelay = 2 * time.Second

// Notice tells a user at a terminal what a command is waiting for, if it takes long.
type Notice struct {
	to    Progress
	mu    sync.Mutex
	timer *time.Timer
	shown bool
}

// Start starts to wait. The text is shown after noticeAfter, until end. Another call replaces the text.
func (n *Notice) Start(what string) {
	n.Stop()
	n.mu.Lock()
	defer n.mu.Unlock()
	var timer *time.Timer
	timer = time.AfterFunc(noticeDelay, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.timer == timer {
			n.to.Show("%s; Ctrl-C ends it", what)
			n.shown = true
		}
	})
	n.timer = timer
}

func (n *Notice) Stop() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.timer != nil {
		n.timer.Stop()
		n.timer = nil
	}
	if n.shown {
		n.to.Clear()
		n.shown = false
	}
}

// outputWriter is standard output. It removes the notice before it writes, and keeps the first error, because cobra
// ignores errors when it writes a help text.
type outputWriter struct {
	io.Writer
	notice  *Notice
	err     error
	onError func() // called after an error; may be nil
}

func (o *outputWriter) Write(text []byte) (int, error) {
	o.notice.Stop()
	n, err := o.Writer.Write(text)
	if o.err == nil {
		o.err = err
	}
	if err != nil && o.onError != nil {
		o.onError()
	}
	return n, err
}

// IsTerminal reports whether a stream is connected to a terminal.
func IsTerminal(stream any) bool {
	if wrapped, ok := stream.(*outputWriter); ok {
		stream = wrapped.Writer
	}
	file, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
