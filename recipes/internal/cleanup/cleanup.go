// Package cleanup undoes what a failed call of a recipe may have committed.
package cleanup

import "time"

// wait is how long a failed call waits for its cleanup. Its context has usually ended by then.
const wait = 2 * time.Second

// Run calls undo and waits for it, because the caller may close its clerk next. If a shard is unavailable, Run returns
// after two seconds, and undo continues in the background; it must limit its own duration.
func Run(undo func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		undo()
	}()
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
}
