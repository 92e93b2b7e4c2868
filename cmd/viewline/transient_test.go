package main

import (
	"fmt"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/certs"
	"github.com/viewline/viewline/internal/node"
	"github.com/viewline/viewline/internal/server"
)

// The systemd unit does not restart a node after exitUsage.
func TestTransientStartErrorsAreNotUsageErrors(t *testing.T) {
	lookup := &net.DNSError{Err: "no such host", Name: "db1", IsNotFound: true}
	for err, want := range map[error]int{
		fmt.Errorf("%w: Listen: %w", node.ErrOptions, lookup):                                        exitServer,
		fmt.Errorf("%w: admin port: %w", server.ErrConfig, lookup):                                   exitServer,
		fmt.Errorf("%w: [tls]: %w", server.ErrConfig, &certs.FileError{Cause: certs.ErrNotYetValid}): exitServer,
		fmt.Errorf("%w: [tls]: %w", server.ErrConfig, &certs.FileError{Cause: certs.ErrExpired}):     exitUsage,
		fmt.Errorf("%w: Listen: %w", node.ErrOptions, &net.AddrError{Err: "missing port"}):           exitUsage,
	} {
		code, _ := judge(err, "viewline node")
		require.Equal(t, want, code, err)
	}
}
