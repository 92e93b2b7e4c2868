// Package proc helps to start and stop real processes: child processes that end with their parent, signals
// to them, and a check whether a process is stopped.
package proc
