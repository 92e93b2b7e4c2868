//go:build e2e && linux

package deployment

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// load increments four counters in each transaction, through the gateway. After each commit, all of them must equal the
// number of commits, so it detects a lost, partial or repeated transaction.
type load struct {
	*deployment
	token   string
	commits int
}

// during runs the load while step runs, and until one more transaction has committed. It returns the failed requests.
func (l *load) during(name string, step func()) (failures []error) {
	l.Helper()
	began, before, slowest := time.Now(), l.commits, time.Duration(0)
	stepping, end := context.WithCancel(l.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer end()
	running.Go(func() {
		for last := false; !last && !l.Failed(); time.Sleep(50 * time.Millisecond) {
			last = stepping.Err() != nil
			start := time.Now()
			for err := l.increment(); err != nil && !l.Failed(); err = l.increment() {
				failures = append(failures, err)
				assert.Less(l, time.Since(start), time.Minute+l.names.lag, "%s: %v", name, err)
				time.Sleep(200 * time.Millisecond)
			}
			slowest = max(slowest, time.Since(start))
		}
	})
	step()
	end()
	running.Wait()
	require.False(l, l.Failed(), name)
	l.Logf("%s: %s: %.1f s, %d commits, the slowest in %.1f s, %d failed requests",
		l.Name(), name, time.Since(began).Seconds(), l.commits-before, slowest.Seconds(), len(failures))
	return failures
}

// increment may be retried after an error, because it then uses the same idempotency key.
func (l *load) increment() error {
	want := strconv.Itoa(l.commits + 1)
	_, err := l.post("/v1/commit", http.Header{"Idempotency-Key": {want}}, `{"writes": [
		{"op": "add", "key": "a", "number": 1}, {"op": "add", "key": "b", "number": 1},
		{"op": "add", "key": "c", "number": 1}, {"op": "add", "key": "d", "number": 1}]}`)
	if err != nil {
		return err
	}
	body, err := l.post("/v1/read", http.Header{}, `{"keys": ["a", "b", "c", "d"]}`)
	if err != nil {
		return err
	}
	var read struct{ Keys []struct{ Value string } }
	assert.NoError(l, json.Unmarshal([]byte(body), &read))
	assert.Equal(l, []struct{ Value string }{{want}, {want}, {want}, {want}}, read.Keys)
	l.commits++
	return nil
}

func (l *load) post(path string, header http.Header, body string) (string, error) {
	request, err := http.NewRequest(http.MethodPost, l.gatewayURL+path, strings.NewReader(body))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	request.Header = header
	header.Set("Authorization", "Bearer "+l.token)
	return l.request(l.gateway, nil, request)
}
