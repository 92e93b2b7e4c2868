package gateway

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/access/grants"
	router "github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func TestKeys(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		direct := clustertest.Clerk(t, f.cluster)
		for path, key := range map[string]string{"/a//../b": "a//../b", "/%FF%00+%2F": "\xff\x00+/", "?key=..%2Fc": "../c"} {
			f.do(200, "PUT", "/v1/keys"+path, "\xfe"+path)
			value, err := direct.Get(t.Context(), key)
			require.NoError(t, err)
			require.Equal(t, "\xfe"+path, string(value))
			require.Equal(t, "\xfe"+path, f.do(200, "GET", "/v1/keys"+path, "").body)
			f.do(200, "DELETE", "/v1/keys"+path, "")
			require.Equal(t, "not_found", f.do(404, "GET", "/v1/keys"+path, "").field("code"))
		}
		f.do(200, "PUT", "/v1/keys/empty?ttl=1s", "")
		require.Empty(t, f.get("empty"))
		time.Sleep(2 * time.Second)
		f.do(404, "GET", "/v1/keys/empty", "")

		f.do(412, "PUT", "/v1/keys/k", "1", "If-Match: *")
		tag := f.do(200, "PUT", "/v1/keys/k", "1", "If-None-Match: *").header.Get("ETag")
		require.Equal(t, tag, f.do(200, "HEAD", "/v1/keys/k", "").header.Get("ETag"))
		f.do(304, "GET", "/v1/keys/k", "", "If-None-Match: W/"+tag)
		f.do(412, "PUT", "/v1/keys/k", "2", "If-None-Match: *")
		f.do(400, "PUT", "/v1/keys/k", "2", "If-Match: ")
		f.do(200, "PUT", "/v1/keys/k", "2", `If-Match: "other", `+tag)
		f.do(412, "DELETE", "/v1/keys/k", "", "If-Match: "+tag)
		require.Equal(t, "2", f.get("k"))
	})
}

func TestBadRequests(t *testing.T) {
	const commit, read = "POST /v1/commit", "POST /v1/read"
	writes := func(write string) string {
		return `{"writes": [{"op": "put", "key": "k", "value": "v"}, ` + write + `]}`
	}
	large := strings.Repeat("x", txn.ValueBytesMax+1)
	run(t, func(t *testing.T, f *fixture) {
		for _, row := range []struct {
			request, body, header string
			status                int
			message               string
		}{
			{commit, "", "", 400, "must be a JSON object"},
			{commit, `{"writes": [`, "", 400, "unexpected end"},
			{commit, `{"writes": [,]}`, "", 400, "near byte 12"},
			{commit, writes(`{"op": "delete", "key": "x"}`) + "{}", "", 400, "after the object"},
			{commit, `{"writes": ` + strings.Repeat("[", 100_000), "", 400, "limit of 8 levels"},
			{commit, `{"writes": [` + strings.Repeat("{},", jsonTokensMax/2) + `{}]}`, "", 413, "limit of 1000000 tokens"},
			{commit, `{"writes": [], "Writes": []}`, "", 400, `"Writes" is repeated`},
			{commit, `{"write": []}`, "", 400, `unknown field "write"`},
			{commit, `{}`, "", 400, "no seen, expect or writes"},
			{commit, `{"seen": ["AQ"]}`, "", 400, "unchanged strings"},
			{commit, `{"seen": [null]}`, "", 400, "unchanged strings"},
			{commit, `{"expect": [{"key": "k"}]}`, "", 400, "expect[0]: the value is missing"},
			{commit, writes(`{"op": "move"}`), "", 400, `writes[1]: op is "move"`},
			{commit, writes(`{"op": "put", "key": "x"}`), "", 400, "key, value and optionally ttl"},
			{commit, writes(`{"op": "put", "key": "", "value": ""}`), "", 400, "missing or empty"},
			{commit, writes(`{"op": "put", "key": "x", "value": 1}`), "", 400, "must be a string"},
			{commit, writes(`{"op": "put", "key": "x", "value": "` + "\xff" + `"}`), "", 400, "not valid UTF-8"},
			{commit, writes(`{"op": "put", "key": "x", "value": "\ud800"}`), "", 400, "unpaired surrogate"},
			{commit, writes(`{"op": "put", "key": "x", "value": "", "ttl": "0s"}`), "", 400, "positive duration"},
			{commit, writes(`{"op": "put", "key": "x", "value": "` + large + `"}`), "", 413, "the limit is 1048576"},
			{commit, writes(`{"op": "add", "key": "x", "number": 1.5}`), "", 400, "64-bit integer"},
			{commit, writes(`{"op": "delete_range"}`), "", 400, "prefix, or from and to"},
			{commit, writes(`{"op": "delete_range", "from": "a"}`), "", 400, "needs both from and to"},
			{commit, writes(`{"op": "delete", "key": "x"}`), "If-Match: *", 400, "use expect"},
			{read, `{"at": 123}`, "", 400, "field at cannot be a JSON number"},
			{read, `{"at": "18446744073709551615"}`, "", 400, "not issued"},
			{read, `{"ranges": [{"from": "b", "to": "a"}]}`, "", 400, "ranges[0]"},
			{read, `{"ranges": [{"prefix": "", "limit": -1}]}`, "", 400, "between 1 and 10000"},
			{"PUT /v1/keys/k", large, "", 413, "limit of 1048576 bytes"},
			{"PUT /v1/keys/k", large, "Transfer-Encoding: chunked", 413, "limit of 1048576 bytes"},
			{"PUT /v1/keys/" + large[:5000], "v", "", 413, "the limit is 4096"},
			{"PUT /v1/keys/", "v", "", 400, "give one key"},
			{"PUT /v1/keys/k?tll=1s", "v", "", 400, `unknown query parameter "tll"`},
			{"PUT /v1/keys/k?ttl=5", "v", "", 400, "such as 500ms"},
			{"PUT /v1/keys/k", "v", "Content-Encoding: gzip", 400, "not supported"},
			{"PUT /v1/keys/k", "v", "Idempotency-Key: " + large[:256], 400, "1 to 255 bytes"},
			{"PUT /v1/keys/k", "v", "Authorization: Bearer vl_alice_00", 400, "without TLS"},
			{"PUT /v1/keys/k", "v", "Host: other.test:7080", 403, "--allow-host"},
			{"PUT /v1/keys/k", "v", "Origin: http://localhost:3000", 403, "cross-origin"},
			{"PUT /v1/keys/k", "v", "Origin: null", 403, "cross-origin"},
			{"GET /v1/keys/k", "", "Sec-Fetch-Site: cross-site", 403, "cross-origin"},
			{"POST /v1/read", "{}", "Origin: http://app.test:8080", 403, `Host is "localhost"; a reverse proxy must`},
			{"PUT /v1/keys/k", "6789", "Content-Range: bytes 6-9/10", 400, "send the whole value"},
			{"POST /v1/keys/k", "v", "", 405, "GET, PUT, DELETE"},
			{"GET /v2/keys/k", "", "", 404, "/openapi.json"},
			{"GET /v1/watch", "", "", 400, "at least one key or prefix"},
			{"GET /v1/watch?key=k" + strings.Repeat("&key=k", 64), "", "", 413, "the limit is 64"},
		} {
			method, path, _ := strings.Cut(row.request, " ")
			got := f.try(method, path, row.body, slices.DeleteFunc([]string{row.header}, func(h string) bool { return h == "" })...)
			assert.Equal(t, row.status, got.status, got.body)
			assert.Contains(t, got.field("message"), row.message)
			assert.Equal(t, "not_applied", got.field("outcome"), row.message)
		}
		require.Empty(t, f.read("\ufeff" + `{"ranges": [{"prefix": ""}]}`).Ranges[0].Items)
	})
}

func TestOwnNamesAreAllowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := serve(t, nil, Options{Hosts: []string{"gateway.test"}})
		for _, header := range []string{"Host: Gateway.test:80", "Host: [::1]:80", "Origin: http://localhost"} {
			f.do(200, "GET", "/healthz", "", header)
		}
		proxied := []string{"Origin: https://app.test:8443", "Sec-Fetch-Site: same-origin"}
		f.do(200, "GET", "/healthz", "", proxied...)
		f.do(403, "GET", "/healthz", "", append(proxied, "Host: rebound.test")...)
	})
}

func TestBufferedBytesAreBounded(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.put("k", "v")
		f.get("k")
		synctest.Wait()
		require.Zero(t, f.buffered.Load())
		f.buffered.Store(bufferedBytesMax)
		require.Equal(t, "1", f.do(429, "PUT", "/v1/keys/k", "v").header.Get("Retry-After"))
	})
}

func TestBufferedBytesFollowTheMemory(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		var limit atomic.Int64
		options, large := f.options, strings.Repeat("v", 100_000)
		options.BufferedBytesMax = limit.Load
		f = serve(t, f.cluster, options)
		limit.Store(50_000)
		f.put("alone", large)
		synctest.Wait()
		f.buffered.Store(60_000)
		f.do(429, "PUT", "/v1/keys/k", large[:10_000])
		f.put("small", "v")
		limit.Store(1 << 20)
		f.put("k", large)
	})
}

func TestSlowClientsAreDisconnected(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.put("k", "v")
		var readers []io.Reader
		for _, sent := range []string{
			"GET /v1/keys/k HTTP/1.1\r\nHo",
			"GET /v1/keys/k HTTP/1.1\r\nHost: localhost\r\n\r\n",
			"GET /v1/watch?key=k HTTP/1.1\r\nHost: localhost\r\n\r\n",
			"PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\npart",
		} {
			connection, err := f.listener.dial(t.Context(), "", "")
			require.NoError(t, err)
			defer connection.Close()
			_, err = io.WriteString(connection, sent)
			require.NoError(t, err)
			readers = append(readers, connection)
		}
		require.Equal(t, "v", f.get("k"), "other clients are served")
		time.Sleep(transferTimeout + 2*time.Second)
		require.Zero(t, f.watches.Load())
		text, err := io.ReadAll(io.MultiReader(readers...))
		require.NoError(t, err)
		require.Regexp(t, `HTTP/1.1 408 (?s:.*)within 30s`, string(text))
		require.NotContains(t, string(text), "200 OK", "unread responses were abandoned")
		require.Equal(t, "v", f.get("k"))
	})
}

// setUser creates or replaces a user with write grants, and with a token if secret is not empty.
func setUser(t *testing.T, c *cluster.Cluster, name, secret string, prefixes ...string) (header string) {
	t.Helper()
	user := grants.User{Name: name}
	if secret != "" {
		user.Tokens = []grants.Token{{Hash: sha256.Sum256([]byte(secret))}}
	}
	for _, prefix := range prefixes {
		user = user.Grant(grants.Grant{Right: grants.Write, Prefix: prefix})
	}
	r, err := router.Open(t.Context(), router.Options{Coordinators: c.Endpoints(), Dial: c.DialOptions()})
	require.NoError(t, err)
	defer r.Close()
	known, err := r.Do(t.Context(), router.Call{Request: &pb.Request{Body: &pb.Request_Users{Users: &pb.UsersRequest{}}}, Resend: true})
	require.NoError(t, err)
	change := wire.ChangeUser(&grants.Change{Seen: known.GetUsers().GetVersion(), User: user})
	_, err = r.Do(t.Context(), router.Call{Request: &pb.Request{Body: &pb.Request_ChangeUser{ChangeUser: change}}})
	require.NoError(t, err)
	return "Authorization: Bearer " + grants.TokenText(name, secret)
}

func TestTokens(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, TLS: true}, func(t *testing.T, c *cluster.Cluster) {
		f := serve(t, c, Options{Clerk: c.ClerkOptions(), IdempotencyPrefix: "once/"}) // the identity has an administrator's certificate
		f.clerks.capacity = 2
		alice, bob, carol := setUser(t, c, "alice", "aa", "a/", "once/alice/"), setUser(t, c, "bob", "bb", "b/"), setUser(t, c, "carol", "cc", "")
		time.Sleep(grants.ValidMillis * time.Millisecond)
		require.Equal(t, "Bearer", f.do(401, "GET", "/v1/keys/a/1", "").header.Get("WWW-Authenticate"))
		for _, header := range []string{"Bearer ", "Bearer x", "Basic vl_alice_aa", "Bearer vl_alice_bb", "Bearer vl_nobody_aa"} {
			f.do(401, "GET", "/v1/keys/a/1", "", "Authorization: "+header)
		}
		f.do(200, "PUT", "/v1/keys/a/1", "v", alice, "Idempotency-Key: 1")
		f.do(403, "GET", "/v1/keys/a/1", "", bob)
		f.do(403, "GET", "/v1/watch?prefix=a/", "", bob)
		f.do(403, "POST", "/v1/mark?prefix=a/&after=1", "", bob)
		require.Contains(t, f.do(403, "PUT", "/v1/keys/b/1", "v", bob, "Idempotency-Key: 1").field("message"), "the grant write:once/bob/")
		denied := f.do(403, "PUT", "/v1/keys/b/1", "v", alice, "Idempotency-Key: 2")
		require.NotContains(t, denied.field("message"), "once/")
		f.do(200, "PUT", "/v1/keys/c/1", "v", carol, "Idempotency-Key: 1")
		f.do(200, "GET", "/v1/keys/once/alice/1", "", carol)

		ofAlice, ofBob := f.watch("?prefix=a/", alice), f.watch("?prefix=b/", bob)
		require.Contains(t, f.do(429, "GET", "/v1/keys/c/1", "", carol).field("message"), "limit of 2 tokens")
		f.cancel(200, carol, "Idempotency-Key: 2")
		require.Equal(t, "unknown", f.cancel(403, bob, "Idempotency-Key: 1").field("outcome"))
		setUser(t, c, "alice", "", "a/")
		require.Contains(t, ofAlice.next("error").data, `"unauthenticated"`)
		require.Equal(t, "not_applied", f.do(401, "PUT", "/v1/keys/a/1", "w", alice).field("outcome"))
		require.Equal(t, "unknown", f.do(401, "PUT", "/v1/keys/a/1", "v", alice, "Idempotency-Key: 1").field("outcome"))
		require.Equal(t, "v", f.do(200, "GET", "/v1/keys/a/1", "", carol).body)
		f.do(200, "PUT", "/v1/keys/b/1", "v", bob)
		require.Contains(t, ofBob.next("change").data, "b/1", "a clerk in use is not evicted")
	})
}

func TestIdleClerksAreClosed(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.put("k", "v")
		require.NoError(t, f.cluster.Close())
		time.Sleep(2 * clerkIdleTimeout)
		f.clerks.mu.Lock()
		defer f.clerks.mu.Unlock()
		require.Empty(t, f.clerks.entries)
	})
}

// jsonFields returns the names of a struct's fields in JSON.
func jsonFields(value any) (names []string) {
	for _, field := range reflect.VisibleFields(reflect.TypeOf(value)) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
			names = append(names, name)
		}
	}
	return names
}

func TestOpenAPIMatchesTheHandlers(t *testing.T) {
	var document struct {
		Paths      map[string]map[string]struct{ Parameters []struct{ Name, In string } }
		Components struct {
			Parameters, Responses map[string]any
			Schemas               map[string]struct {
				Properties map[string]struct{ Enum []code }
			}
		}
	}
	require.NoError(t, json.Unmarshal([]byte(openAPI), &document))
	g := New(Options{})
	defer g.Close()
	var described, served []string
	for path, operations := range document.Paths {
		for method, operation := range operations {
			var query []string
			for _, p := range operation.Parameters {
				if p.In == "query" {
					query = append(query, p.Name)
				}
			}
			described = append(described, fmt.Sprint(strings.ToUpper(method), path, query))
		}
	}
	for _, r := range g.routes {
		served = append(served, fmt.Sprint(r.method, r.path, r.parameters))
	}
	require.ElementsMatch(t, served, described)
	schemas := document.Components.Schemas
	for name, value := range map[string]any{
		"Scan": scanRequest{}, "ReadRequest": readRequest{}, "Item": item{}, "Page": page{}, "ReadResponse": readResponse{}, "Condition": condition{},
		"Write": write{}, "CommitRequest": commitRequest{}, "CommitResponse": commitResponse{}, "Change": change{}, "Error": apiError{},
	} {
		require.ElementsMatch(t, jsonFields(value), slices.Collect(maps.Keys(schemas[name].Properties)), name)
	}
	var codes []code
	for _, class := range errorClasses() {
		codes = append(codes, class.code)
	}
	require.ElementsMatch(t, codes, schemas["Error"].Properties["code"].Enum)
	for _, match := range regexp.MustCompile(`"#/components/(\w+)/(\w+)"`).FindAllStringSubmatch(openAPI, -1) {
		require.Contains(t, map[string]any{"schemas": schemas, "parameters": document.Components.Parameters, "responses": document.Components.Responses}[match[1]], match[2])
	}
}

// These are the rules that code generators and linters have beyond the specification.
func TestOpenAPISuitsGenerators(t *testing.T) {
	var document struct {
		Servers    []any
		Paths      map[string]map[string]struct{ OperationID string }
		Components struct {
			Schemas map[string]struct {
				GoName string `json:"x-go-name"`
			}
		}
	}
	require.NoError(t, json.Unmarshal([]byte(openAPI), &document))
	assert.NotEmpty(t, document.Servers)
	assert.NotRegexp(t, `"default": [^{]`, openAPI, "a default makes the field required in TypeScript")
	for name, schema := range document.Components.Schemas {
		assert.True(t, strings.Contains(openAPI, `"#/components/schemas/`+name+`"`), "%s is unused", name)
		for _, operations := range document.Paths {
			for _, operation := range operations {
				assert.False(t, strings.EqualFold(cmp.Or(schema.GoName, name), operation.OperationID+"Response"),
					"%s collides with the Go type of an operation", name)
			}
		}
	}
}

func FuzzRequests(f *testing.F) {
	f.Add([]byte(`{"keys": ["a", {"base64": "/w=="}], "ranges": [{"prefix": "a", "limit": 1}], "age": "1s"}`))
	f.Add([]byte(`{"expect": [{"key": "a", "value": null}], "writes": [{"op": "add", "key": "\u00e9", "number": "1"}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		var read readRequest
		var commit commitRequest
		readErr, commitErr := decodeRequest(body, &read), decodeRequest(body, &commit)
		if readErr == nil {
			readErr = read.validate()
		}
		if commitErr == nil {
			_, commitErr = commit.compile()
		}
		for _, err := range []error{readErr, commitErr} {
			if err != nil {
				_, status := classify(err)
				require.Contains(t, []int{400, 413}, status, err)
			} else {
				require.True(t, json.Valid([]byte(strings.TrimPrefix(string(body), "\ufeff"))))
			}
		}
	})
}
