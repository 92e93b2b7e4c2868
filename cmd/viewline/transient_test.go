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
		fmt.Errorf("%w: Listen: %w", node.ErrOptions, lookup):                                        ExitServer,
		fmt.Errorf("%w: admin port: %w", server.ErrConfig, lookup):                                   ExitServer,
		fmt.Errorf("%w: [tls]: %w", server.ErrConfig, &certs.FileError{Cause: certs.ErrNotYetValid}): ExitServer,
		fmt.Errorf("%w: [tls]: %w", server.ErrConfig, &certs.FileError{Cause: certs.ErrExpired}):     ExitUsage,
		fmt.Errorf("%w: Listen: %w", node.ErrOptions, &net.AddrError{Err: "missing port"}):           ExitUsage,
	} {
		code, _ := Classify(err, "viewline node")
		require.Equal(t, want, code, err)
	}
}
