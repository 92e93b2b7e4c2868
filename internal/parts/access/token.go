package access

import "context"

// Bearer is a token that goes with each call of a connection: credentials.PerRPCCredentials.
type Bearer string

// GetRequestMetadata returns the token as a header.
func (b Bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(b)}, nil
}

// RequireTransportSecurity makes gRPC refuse to send the token over plaintext.
func (Bearer) RequireTransportSecurity() bool { return true }
