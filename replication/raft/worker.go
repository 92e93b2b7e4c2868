package raft

// worker runs frequent functions on one goroutine, since each new goroutine would have to grow its stack again.
type worker chan func()

// serve runs functions until stop is closed, or one of them calls runtime.Goexit.
func (w worker) serve(stop <-chan struct{}) {
	for {
		select {
		case function := <-w:
			function()
		case <-stop:
			return
		}
	}
}

// start is like a go statement. It uses a new goroutine if the worker is busy, stopped or nil.
func (w worker) start(function func()) {
	select {
	case w <- function:
	default:
		go function()
	}
}
