package gateway

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersions(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		first := f.do(200, "PUT", "/v1/keys/k?version=0", "same").field("at")
		require.Equal(t, first, f.do(200, "GET", "/v1/keys/k", "").header.Get(versionHeader))
		f.do(412, "PUT", "/v1/keys/k?version=0", "lost")
		atFirst := fmt.Sprint("/v1/keys?key=k&version=", first)
		second := f.do(200, "PUT", atFirst, "same", "Idempotency-Key: a").field("at")
		require.Equal(t, second, f.do(200, "PUT", atFirst, "same", "Idempotency-Key: a").field("at"))
		f.do(422, "PUT", fmt.Sprint("/v1/keys/k?version=", second), "same", "Idempotency-Key: a")
		refusal := f.do(412, "DELETE", atFirst, "")
		require.Equal(t, "same", refusal.field("value"))
		require.Contains(t, refusal.field("message"), second)

		for _, invalid := range []string{"", "-1", "any", "18446744073709551615"} {
			f.do(400, "PUT", "/v1/keys/k?version="+invalid, "lost")
		}

		f.do(200, "DELETE", fmt.Sprint("/v1/keys/k?version=", second), "")
		f.do(412, "DELETE", "/v1/keys/k", "", "If-Match: *")
	})
}
