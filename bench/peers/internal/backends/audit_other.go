//go:build !linux

package backends

import "time"

// startAudit is only implemented on Linux.
func startAudit() (*audit, error) { return nil, errNoAudit }

// monotonic returns the time, in nanoseconds, on a clock that is common to all processes of a machine.
func monotonic() uint64 { return uint64(time.Now().UnixNano()) }
