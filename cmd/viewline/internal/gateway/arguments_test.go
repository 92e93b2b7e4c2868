package gateway

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestNoOperationDropsAnArgument(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		for _, route := range f.routes {
			if route.public {
				continue
			}
			path := strings.Replace(route.path, "{key}", "k", 1)
			refuses := func(message, query string, headers ...string) {
				assert.Contains(t, f.do(400, route.method, path+query, "", headers...).field("message"), message)
			}
			for _, name := range route.parameters {
				if name != "prefix" {
					refuses(name+" is empty", "?"+name+"=")
				}
				if name != "prefix" && name != "key" {
					refuses(name+" is repeated", "?"+name+"=1&"+name+"=2")
				}
			}
			for _, header := range requestHeaders() {
				refuses(header.name+" is empty", "", header.name+": ")
				if !header.isList {
					refuses(header.name+" is repeated", "", header.name+": 1", header.name+": 2")
				}
			}
			refuses("only a header of responses", "", versionHeader+": 1")
		}
		f.do(404, "GET", "/v1/keys/k", "")
	})
}

func TestMalformedHeadersAreRefused(t *testing.T) {
	const put, read = "PUT /v1/keys/k", "POST /v1/read"
	run(t, func(t *testing.T, f *fixture) {
		for _, row := range []struct{ request, header, message string }{
			{"GET /v1/watch?key=k&after=x", "Last-Event-ID: 1", "not a timestamp"},
			{put, "Viewline-Version: 7", "use ?version="},
			{put, "Viewline-TTL: 1s", `unknown header "Viewline-Ttl"`},
			{put, "Idempotency-TTL: 1h", "needs an Idempotency-Key"},
			{put, "If-None-Match: 0a1b", "including their quotes"},
			{put, `If-None-Match: "0a1b`, "including their quotes"},
			{put, `If-None-Match: "a", b`, "including their quotes"},
			{put, "If-None-Match: ,", "including their quotes"},
			{put, `If-Match: "a" "b"`, "including their quotes"},
			{read, "If-None-Match: *", "only to /v1/keys"},
			{read, "Viewline-Call: id=1, id=2", `"id" is repeated`},
		} {
			method, path, _ := strings.Cut(row.request, " ")
			got := f.do(400, method, path, "{}", row.header)
			assert.Contains(t, got.field("message"), row.message)
			assert.Equal(t, "not_applied", got.field("outcome"), row.header)
		}
		f.do(200, "PUT", "/v1/keys/k", "", `If-None-Match: W/"a,b" , "",`)
	})
}
