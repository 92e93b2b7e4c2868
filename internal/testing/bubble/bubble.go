// Package bubble helps test harnesses that may run in a testing/synctest bubble.
package bubble

import "time"

// Inside reports whether the caller runs in a bubble. Its clock starts in the year 2000.
func Inside() bool { return time.Now().Year() < 2020 }

// Settle waits until all other goroutines of the caller's bubble are blocked. Outside a bubble it does nothing.
//
// Virtual time fixes the clock, but not the order of goroutines. So each action and each poll of a harness ends with
// Settle, and the next step of a scripted test cannot race with the background work that the last one has started.
// Loads must not call it: they are meant to race.
//
// Unlike synctest.Wait, it may be called by several goroutines at once. It takes one nanosecond of virtual time.
func Settle() {
	if Inside() {
		time.Sleep(time.Nanosecond)
	}
}
