package gateway

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
)

type event struct{ kind, data, id string }

// stream is the client's side of a watch.
type stream struct {
	t *testing.T
	io.Closer
	lines *bufio.Scanner
}

func (f *fixture) watch(query string, headers ...string) *stream {
	f.t.Helper()
	r := f.open("GET", "/v1/watch"+query, "", headers...)
	f.t.Cleanup(func() { r.Body.Close() })
	require.Equal(f.t, "text/event-stream", r.Header.Get("Content-Type"))
	return &stream{f.t, r.Body, bufio.NewScanner(r.Body)}
}

// next returns the next event, which must be of this kind. It skips progress events for up to a minute.
func (s *stream) next(kind string) event {
	s.t.Helper()
	var e event
	for began := time.Now(); s.lines.Scan() && time.Since(began) < time.Minute; {
		if name, value, found := strings.Cut(s.lines.Text(), ": "); found {
			*map[string]*string{"event": &e.kind, "data": &e.data, "id": &e.id}[name] = value
		} else if e.kind == kind || e.kind != "progress" {
			break
		} else {
			e = event{}
		}
	}
	require.Equal(s.t, kind, e.kind, e.data)
	return e
}

func TestWatchResumesWithWholeTransactions(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		gateways := []*fixture{f, serve(t, f.cluster, f.options)}
		start := f.read(`{}`).At
		var commits []string
		for i := range 6 {
			commits = append(commits, f.commit(200, fmt.Sprintf(`{"writes": [{"op": "put", "key": "w/%d", "value": "a\nb"},
				{"op": "put", "key": "x", "value": ""}, {"op": "put", "key": "unwatched", "value": ""}]}`, i)).field("at"))
		}
		last := ""
		for i, at := range commits {
			s := gateways[i%2].watch("?prefix=w/&key=x&after="+start, optional("Last-Event-ID", last)...)
			data := fmt.Sprintf(`{"at":%q,"changes":[{"key":"w/%d","value":"a\nb"},{"key":"x","value":""}]}`, at, i)
			require.Equal(t, event{"change", data, at}, s.next("change"))
			last = at
			s.Close()
		}

		s := f.watch("?key=x&keys_only=true")
		f.do(200, "PUT", "/v1/keys/x?ttl=1s", "v")
		require.Contains(t, s.next("change").data, `[{"key":"x","value":null}]`)
		require.Contains(t, s.next("change").data, `[{"key":"x","value":null,"deleted":true,"expired":true}]`)
		for began := time.Now(); time.Since(began) < transferTimeout+5*time.Second; { // an idle watch outlives the timeouts
			require.Greater(t, s.next("progress").id, last)
		}
		f.shutDown()
		require.Contains(t, s.next("error").data, "shutting down")
	})
}

func TestDiscardedHistoryIsReportedInTheStatus(t *testing.T) {
	testutil.SkipUnlessFull(t)
	run(t, func(t *testing.T, f *fixture) {
		at := f.put("k", "1").field("at")
		seen := f.read(`{"keys": ["other"]}`).Seen
		for range 10 { // more than the extra history holds
			f.put("k", strings.Repeat("2", 1<<20))
		}
		time.Sleep(150 * time.Second)
		f.do(410, "POST", "/v1/read", `{"keys": ["k"], "at": "`+at+`"}`)
		f.do(410, "GET", "/v1/watch?key=k&after="+at, "")
		f.commit(200, dependent(seen)) // a read set does not expire
	})
}

// The clerk may deliver a transaction in parts, with marks below its timestamp.
func TestAnEventEndsOnlyWithItsTransaction(t *testing.T) {
	var out strings.Builder
	s := eventWriter{w: &out}
	for _, e := range []clerk.Event{
		{OID: "a", Timestamp: 5, Mark: 3}, {Mark: 4}, {OID: "b", Timestamp: 5, Mark: 4}, {OID: "c", Timestamp: 7, Mark: 6}, {Mark: 8}, {OID: "d", Timestamp: 9, Mark: 8},
	} {
		s.write(e)
	}
	s.writeError(apiError{})
	require.Equal(t, `event: change
data: {"at":"5","changes":[{"key":"a","value":null,"deleted":true},{"key":"b","value":null,"deleted":true}]}
id: 5

event: change
data: {"at":"7","changes":[{"key":"c","value":null,"deleted":true}]}
id: 7

event: progress
data: {"at":"8"}
id: 8

event: change
data: {"at":"9","changes":[{"key":"d","value":null,"deleted":true}`, out.String())
}

// An EventSource gives up at any status other than 200, and takes its position from the last event, whatever its kind.
func TestEventSourceOutlastsAnOutage(t *testing.T) {
	const accept = "Accept: text/event-stream"
	run(t, func(t *testing.T, f *fixture) {
		at := f.put("k", "1").field("at")
		f.put("k", "2")
		heal := clustertest.Unreachable(t, f.cluster, clustertest.Clerk(t, f.cluster).ShardOf("k"))
		unconnected := serve(t, nil, Options{Clerk: f.options.Clerk, Timeout: time.Nanosecond})
		for _, gateway := range []*fixture{f, unconnected} {
			failure := gateway.watch("?key=k", accept, "Last-Event-ID: "+at).next("error")
			require.Contains(t, failure.data, `"code":"unavailable"`)
			require.Equal(t, at, failure.id)
		}
		unconnected.do(503, "GET", "/v1/watch?key=k", "")
		f.do(400, "GET", "/v1/watch", "", accept)
		heal()
		require.Contains(t, f.watch("?key=k", accept, "Last-Event-ID: "+at).next("change").data, `"value":"2"`)
	})
}
