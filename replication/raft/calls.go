package raft

import (
	"fmt"
	"io"
)

// call runs a state machine method on its own goroutine. A method that calls runtime.Goexit, as t.FailNow and testify's
// require do, would otherwise kill one of the library's goroutines and hang the replica. Instead, the replica stops
// with an error that names the method.
func (m *fsm) call(name string, function func()) error {
	returned, finished := false, make(chan struct{})
	go func() {
		defer close(finished)
		function()
		returned = true
	}()
	<-finished
	if returned {
		return nil
	}
	return m.halt(fmt.Errorf("%w: %s did not return: it ended its goroutine, as t.FailNow does", errStateMachine, name))
}

// abortableReader feeds a snapshot to Restore, and fails once the replica is stopping.
type abortableReader struct {
	io.Reader
	stopErr func() error
}

// Read implements io.Reader.
func (u abortableReader) Read(data []byte) (int, error) {
	if err := u.stopErr(); err != nil {
		return 0, err
	}
	return u.Reader.Read(data)
}
