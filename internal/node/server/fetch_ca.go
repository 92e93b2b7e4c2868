package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/enroll"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ErrCARefused means that every address has refused the token, or has another CA than the fingerprints name.
var ErrCARefused = errors.New("cannot get an authenticated CA")

// CAFetcher gets a cluster's ca.crt, which either Fingerprints or, if there are none, Token authenticates.
type CAFetcher struct {
	Fingerprints []certs.Fingerprint
	Token        enroll.Key
	// Network is nil for TCP.
	Network Network
}

// Fetch returns ca.crt from the first address that has it. It retries until ctx ends, because the cluster may not have
// formed yet, but returns an ErrCARefused at once.
func (f CAFetcher) Fetch(ctx context.Context, addresses []string) ([]byte, error) {
	var last error
	dialer := &probeDialer{network: f.Network}
	mayPass := func(err error) bool { return !errors.Is(err, enroll.ErrRefused) && !errors.Is(err, certs.ErrPeer) }
	for ; last == nil || ctx.Err() == nil; env.Pause(ctx, joinRetryInterval) {
		var failures []error
		for _, address := range addresses {
			bundle, err := f.fetchFrom(ctx, dialer, address)
			if len(bundle) > 0 {
				return bundle, nil
			}
			failures = append(failures, fmt.Errorf("%s: %w", address, cmp.Or(err, certs.ErrNotServed)))
		}
		if !slices.ContainsFunc(failures, mayPass) {
			return nil, errors.Join(append([]error{ErrCARefused}, failures...)...)
		}
		if last == nil || ctx.Err() == nil { // an interrupted round does not show the cause
			last = errors.Join(failures...)
		}
	}
	return nil, last
}

func (f CAFetcher) fetchFrom(ctx context.Context, dialer *probeDialer, address string) ([]byte, error) {
	if len(f.Fingerprints) == 0 {
		response, err := probeWithToken(ctx, dialer, f.Token, address, &pb.ProbeRequest{})
		return response.GetCaCertificate(), err
	}
	conn, err := dialer.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, enroll.Timeout)
	defer cancel()
	return certs.FetchTrusted(ctx, conn, f.Fingerprints)
}
