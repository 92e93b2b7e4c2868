//go:build !linux

package platform

import (
	"net"
	"time"
)

// SetUserTimeout does nothing: only Linux has TCP_USER_TIMEOUT.
func SetUserTimeout(net.Conn, time.Duration) {}
