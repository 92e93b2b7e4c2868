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
			for _, header := range requestHeaders {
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
