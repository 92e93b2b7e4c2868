package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func TestOnlyAJoinerGetsTheSigningKey(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		f.useNewToken()
		f.start(1)
		token := *f.options(1).Token
		for joiner, admitted := range map[string]bool{"": false, "127.0.0.1:7001": false, f.address(2): true} {
			dialer := &probeDialer{network: f.network}
			response, err := probeWithToken(f.ctx, dialer, token, f.address(1), &pb.ProbeRequest{Joiner: joiner})
			require.NoError(f, err)
			require.NotEmpty(f, response.GetCaCertificate(), joiner)
			require.Equal(f, admitted, len(response.GetCaKey()) > 0, joiner)
		}
	})
}
