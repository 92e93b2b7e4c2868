package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/failcall"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// A page is complete or an error, and the same request then continues the scan at its timestamp.
func TestPagedReadWithFailedCalls(t *testing.T) {
	options := failcall.Options{Runs: testutil.Size(2, failcall.EachCall)}
	failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
		faulty := c.ClerkOptions()
		faulty.DialOptions = append(faulty.DialOptions, in.DialOption())
		f := serve(t, c, Options{Clerk: faulty, Timeout: time.Second})
		want, got := []string{"k1", "k2", "k3", "k4"}, []string{}
		for _, key := range want {
			f.put(key, "1")
		}
		request := `{"ranges":[{"prefix":"k","limit":2}]}`
		readPages := func(context.Context) error {
			for request != "" {
				r := f.try("POST", "/v1/read", request)
				if r.status != http.StatusOK {
					return errors.New(r.body)
				}
				var result readResult
				require.NoError(t, json.Unmarshal([]byte(r.body), &result))
				for _, item := range result.Ranges[0].Items {
					got = append(got, string(item.Key))
				}
				request = fmt.Sprintf(`{"ranges":[%s],"at":%q}`, result.Ranges[0].Next, result.At)
				if string(result.Ranges[0].Next) == "null" {
					request = ""
				}
			}
			return nil
		}
		if in.Do(t, readPages) != nil {
			require.NoError(t, readPages(t.Context()))
		}
		require.Equal(t, want, got)
	})
}
