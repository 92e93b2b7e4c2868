// Package console serves the web console: one page, and the HTTP API that it reads. The page draws a live cluster, the
// demo, a replayed recording or the playground.
//
// # Access
//
// The server listens only on loopback. Other users of the machine can reach that, so its URL ends in #secret=SECRET, and
// every request under /api/ must have the header "Authorization: Bearer SECRET". The Host must be localhost or a
// loopback address, with any port, which allows an SSH tunnel. Requests from other origins are refused. There are no cookies.
//
// # API
//
//	GET  /             the page, which contains no data
//	GET  /api/session  a Session
//	GET  /api/events   JSON Lines; not in the playground
//	POST /api/demo     a DemoAction, answered with the DemoState; only in the demo
//	POST /api/play     a cluster.Script (sim/cluster), answered with its Playback; only in the playground
//	GET  /api/lessons  an array of Lesson; only in the playground
//
// A POST has the content type application/json, and no unknown fields. An error is {"error": "a sentence"}, with status
// 400 (invalid input), 401 (secret), 403 (Host or Origin), 404, 405, 409 (the demo's action failed), 413, 415 or 429 (too
// many streams or runs).
//
// Each line of /api/events has a "kind". It is a trace.Event, a live.Update without its events, whose kind is
// "summary", or a final {"kind": "error", "error": "a sentence"}. The stream of a cluster starts with the kept history, and
// has heartbeats only with the query ?heartbeats. That of a replay has all events, and then ends.
//
// # The page
//
// The page is assembled from the directory page: all *.css and all *.js files, each in order of name, become one inline
// style sheet and one inline script, at the marker comments of index.html. The content security policy allows only those
// two, by hash, and data: images. So a script sets styles through element.style, not through the style attribute.
//
// Export writes the same page for use without a server. Its element with the id "recording" then contains
// {"session": Session, "events": [...]}, and the policy forbids all connections.
package console
