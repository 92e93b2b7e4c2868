//go:build e2e && linux

package deployment

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// disruption says which requests may fail during a procedure. None allows a lost or repeated commit.
type disruption int

const (
	noFailures disruption = iota
	// gatewayRestart allows requests without a response.
	gatewayRestart
	outage
)

var errResponse = errors.New("the gateway has responded with an error")

// load increments four counters in each transaction, through the gateway. After each commit, all of them must equal the
// number of commits, so it detects a lost, partial or repeated transaction.
type load struct {
	// Mutex is held during a transaction and its retries, so locking it pauses the load with an exact count.
	sync.Mutex
	gateway, token string
	commits        int
}

// connect waits until every node knows a new user's token.
func (l *load) connect(gateway, token string) {
	l.gateway, l.token = gateway, token
	time.Sleep(10 * time.Second)
}

// during runs the load while step runs, and until one more transaction has committed.
func (l *load) during(t *testing.T, tolerated disruption, step func()) {
	before, slowest, failures := l.commits, time.Duration(0), []error(nil)
	stepping, end := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer end()
	running.Go(func() {
		for last := false; !last && !t.Failed(); time.Sleep(100 * time.Millisecond) {
			last = stepping.Err() != nil
			l.Lock()
			start := time.Now()
			for !t.Failed() {
				err := l.increment(t)
				if err == nil {
					break
				}
				failures = append(failures, fmt.Errorf("%s: %w", time.Now().Format(time.TimeOnly), err))
				assert.Less(t, time.Since(start), awaitTimeout, err)
				time.Sleep(200 * time.Millisecond)
			}
			slowest = max(slowest, time.Since(start))
			l.Unlock()
		}
	})
	step()
	end()
	running.Wait()
	t.Logf("%d commits, the slowest in %.1f s; %d failed requests", l.commits-before, slowest.Seconds(), len(failures))
	err := errors.Join(failures...)
	if tolerated == noFailures || tolerated == gatewayRestart && errors.Is(err, errResponse) {
		require.NoError(t, err)
	}
}

// increment may be retried after an error, because it then uses the same idempotency key.
func (l *load) increment(t *testing.T) error {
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
	assert.NoError(t, json.Unmarshal(body, &read))
	assert.Equal(t, []struct{ Value string }{{want}, {want}, {want}, {want}}, read.Keys)
	l.commits++
	return nil
}

// post uses a new connection, so that the engine routes each request, and net/http repeats none.
func (l *load) post(path string, header http.Header, body string) ([]byte, error) {
	request, err := http.NewRequest(http.MethodPost, "http://"+l.gateway+":7080"+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	header.Set("Authorization", "Bearer "+l.token)
	request.Header, request.Close = header, true
	response, err := (&http.Client{Timeout: 15 * time.Second}).Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%w: %s %s", errResponse, response.Status, text)
	}
	return text, err
}
