package metrics_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/google/pprof/profile"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/metrics"
)

func profilesURL(t *testing.T) string {
	return "http://" + open(t, metrics.Options{}).Addr() + "/debug/pprof/"
}

func getProfile(t *testing.T, url string) *profile.Profile {
	t.Helper()
	code, body := get(t, url)
	require.Equal(t, http.StatusOK, code, body)
	parsed, err := profile.ParseData([]byte(body))
	require.NoError(t, err, url)
	return parsed
}

func TestProfileRoutes(t *testing.T) {
	base, address := profilesURL(t), reflect.ValueOf(strings.ToUpper).Pointer()
	for _, test := range []struct {
		path string
		code int
		text string
	}{
		{"", http.StatusOK, `href="heap?debug=1"`},
		{"cmdline", http.StatusOK, strings.Join(os.Args, "\x00")},
		{"goroutine?debug=1", http.StatusOK, "goroutine profile: total"},
		{"goroutine?debug=2", http.StatusOK, "TestProfileRoutes"},
		{"heap?gc=1&debug=1", http.StatusOK, "heap profile:"},
		{"symbol", http.StatusOK, "num_symbols: 1\n"},
		{fmt.Sprintf("symbol?junk+%#x", address), http.StatusOK, fmt.Sprintf("1\n%#x strings.ToUpper\n", address)},
		{"trace?seconds=0.01", http.StatusOK, " trace\x00"},
		{"nothing", http.StatusNotFound, "unknown profile"},
		{"heap?seconds=0", http.StatusBadRequest, "seconds"},
		{"heap?seconds=NaN", http.StatusBadRequest, "seconds"},
		{"heap?seconds=1&debug=1", http.StatusBadRequest, "debug"},
	} {
		code, body := get(t, base+test.path)
		require.Equal(t, test.code, code, test.path)
		require.Contains(t, body, test.text, test.path)
	}

	response, err := client().Post(base+"symbol", "text/plain", strings.NewReader(fmt.Sprintf("0+%#x", address)))
	require.NoError(t, err)
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, fmt.Sprintf("num_symbols: 1\n%#x strings.ToUpper\n", address), string(body))
}

func TestProfilesParse(t *testing.T) {
	base := profilesURL(t)
	for _, name := range []string{"allocs", "block", "goroutine", "heap", "mutex", "threadcreate"} {
		require.NotEmpty(t, getProfile(t, base+name).SampleType, name)
	}
	require.Equal(t, "cpu", getProfile(t, base+"profile?seconds=0.01").PeriodType.Type)
}

func TestDeltaProfileOmitsWhatIsUnchanged(t *testing.T) {
	base := profilesURL(t)
	const waiter = "testing.(*T).Run" // the main goroutine waits there throughout
	require.Contains(t, getProfile(t, base+"goroutine").String(), waiter)
	delta := getProfile(t, base+"goroutine?seconds=0.01")
	require.NotContains(t, delta.String(), waiter)
	require.Positive(t, delta.DurationNanos)
}

// `go tool pprof` prints the body of an error only if it is text and has the header X-Go-Pprof.
func TestASecondCPUProfileIsRefused(t *testing.T) {
	if pprof.StartCPUProfile(io.Discard) == nil { // otherwise -cpuprofile has started one
		defer pprof.StopCPUProfile()
	}
	response, err := client().Get(profilesURL(t) + "profile")
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, http.StatusInternalServerError, response.StatusCode)
	require.NotEmpty(t, response.Header.Get("X-Go-Pprof"))
	require.Contains(t, response.Header.Get("Content-Type"), "text/plain")
	require.Empty(t, response.Header.Get("Content-Disposition"))
}
