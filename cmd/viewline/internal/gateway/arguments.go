package gateway

import (
	"net/url"
	"slices"
	"strings"
)

// ownHeaderPrefix starts the names of viewline's own headers.
const ownHeaderPrefix = "Viewline-"

// requestHeader is a header that the gateway interprets. It must not be empty.
type requestHeader struct {
	name   string
	isList bool // it may be repeated, and all its values apply
	// isValid, if set, checks a value, and expected describes a valid one.
	isValid  func(value string) bool
	expected string
}

func requestHeaders() []requestHeader {
	const tagList = "* or ETags, including their quotes"
	return []requestHeader{
		{name: "Authorization"},
		{name: "Content-Encoding"},
		{name: "If-Match", isList: true, isValid: isTagList, expected: tagList},
		{name: "If-None-Match", isList: true, isValid: isTagList, expected: tagList},
		{name: "Last-Event-ID"},
		{name: callHeader, isList: true},
		{name: idempotencyHeader},
		{name: idempotencyTTLHeader},
		{name: timeoutHeader},
		{name: turnHeader}, // a token is opaque, and an unknown one is that of a turn which has ended
	}
}

// isTagList reports whether a value is valid for If-Match and If-None-Match (RFC 9110, section 13.1).
func isTagList(value string) bool {
	rest := strings.TrimLeft(value, ", \t")
	for {
		quoted, isOpened := strings.CutPrefix(strings.TrimPrefix(rest, "W/"), `"`)
		_, after, isClosed := strings.Cut(quoted, `"`)
		if !isOpened || !isClosed {
			return value == "*"
		}
		if rest = strings.TrimLeft(after, ", \t"); rest == "" {
			return true
		}
		if !strings.HasPrefix(strings.TrimSpace(after), ",") {
			return false
		}
	}
}

// parseQuery sets c.query. It fails if the operation would drop a parameter: one that is unknown, repeated or empty.
func (c *call) parseQuery(route *route) (err error) {
	if c.query, err = url.ParseQuery(c.r.URL.RawQuery); err != nil {
		return errorf(codeInvalid, "malformed query: %v", err)
	}
	for name, values := range c.query {
		switch {
		case !slices.Contains(route.parameters, name):
			return refusef("unknown query parameter %.50q; this operation has %q", name, route.parameters)
		case len(values) > 1 && name != "key" && name != "prefix":
			return errorf(codeInvalid, "query parameter %s is repeated", name)
		case slices.Contains(values, "") && name != "prefix":
			return errorf(codeInvalid, "query parameter %s is empty", name)
		}
	}
	return nil
}

// checkHeaders fails if the gateway would drop a header: one that is repeated, empty or malformed, or that has
// viewline's prefix but no meaning in a request.
func (c *call) checkHeaders() error {
	known := requestHeaders()
	for name := range c.r.Header {
		isKnown := func(h requestHeader) bool { return h.name == name }
		if name == versionHeader {
			return refusef("%s is only a header of responses; for a conditional write, use ?version=", name)
		}
		if strings.HasPrefix(name, ownHeaderPrefix) && !slices.ContainsFunc(known, isKnown) {
			return refusef("unknown header %.50q", name)
		}
	}
	for _, header := range known {
		if err := header.check(c.r.Header.Values(header.name)); err != nil {
			return err
		}
	}
	if c.r.Header.Get(idempotencyTTLHeader) != "" && c.r.Header[idempotencyHeader] == nil {
		return refusef("%s needs an %s", idempotencyTTLHeader, idempotencyHeader)
	}
	return nil
}

func (h requestHeader) check(values []string) error {
	if len(values) > 1 && !h.isList {
		return refusef("the header %s is repeated; send one", h.name)
	}
	for _, value := range values {
		switch {
		case value == "" && h.name == idempotencyHeader: // no copy with this key can commit
			return uncommittedError{errorf(codeInvalid, "the header %s is empty", h.name)}
		case value == "":
			return refusef("the header %s is empty", h.name)
		case h.isValid != nil && !h.isValid(value):
			return refusef("the header %s is %.50q, but must be %s", h.name, value, h.expected)
		}
	}
	return nil
}

// handle serves a request, unless it has a precondition that its operation does not evaluate. A cancellation may repeat
// the headers of the request that it cancels.
func (c *call) handle(route *route) error {
	if strings.HasPrefix(route.path, "/v1/keys") || route.path == cancelPath {
		return route.handle(c)
	}
	for _, name := range []string{"If-Match", "If-None-Match"} {
		if c.r.Header[name] != nil {
			return errorf(codeInvalid, "%s applies only to /v1/keys; in a commit, use expect", name)
		}
	}
	return route.handle(c)
}
