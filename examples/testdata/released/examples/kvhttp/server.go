package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/viewline/viewline/replication"
)

// requestTimeout is how long a server tries to complete one request.
const requestTimeout = 5 * time.Second

// staleReadTimeout is how long a replica waits for its state to be fresh enough, before it redirects the client to the
// primary.
const staleReadTimeout = 500 * time.Millisecond

// operationBytesMax is the largest size of a put, including the numbers of its session.
const operationBytesMax = valueBytesMax + keyBytesMax + 1024

// handler serves the requests of clients.
//
//	GET    /keys/KEY     200 and the value, or 404; with ?stale=200ms from any replica, which may then lack what was
//	                     written in the last 200 ms
//	PUT    /keys/KEY     201 when the key is new, 204 when it had a value
//	DELETE /keys/KEY     204, or 404 when there was none
//	POST   /operations   200 and the result of an operation of a sessions.Client
//
// 307 redirects to the primary. 503 and 429 mean that the request was not executed; 504 means that the outcome is
// unknown. If a PUT or DELETE is retried after a 504, it may be executed twice; an operation sent to /operations is not.
func (n *node) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /keys/{key}", n.get)
	mux.HandleFunc("PUT /keys/{key}", func(w http.ResponseWriter, r *http.Request) {
		value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, valueBytesMax))
		if err != nil {
			http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
			return
		}
		n.mutate(w, r, encodePut(r.PathValue("key"), value), http.StatusCreated, http.StatusNoContent)
	})
	mux.HandleFunc("DELETE /keys/{key}", func(w http.ResponseWriter, r *http.Request) {
		n.mutate(w, r, encodeDelete(r.PathValue("key")), http.StatusNotFound, http.StatusNoContent)
	})
	mux.HandleFunc("POST /operations", n.handleOperation)
	return mux
}

// get serves a linearizable read, unless the request allows a stale one. A primary that is partitioned from its group
// does not serve it.
func (n *node) get(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	if err := n.awaitFresh(ctx, r.URL.Query().Get("stale")); err != nil {
		n.writeError(w, r, err)
		return
	}
	value, found := n.store.get(r.PathValue("key"))
	if !found {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(value) // a client that has disconnected needs no response
}

// awaitFresh waits until the local store is up to date, or no older than the request allows.
func (n *node) awaitFresh(ctx context.Context, stale string) error {
	if stale == "" {
		return replication.AwaitReadBarrier(ctx, n.replica, n.lastEvent.Load().View)
	}
	atMost, err := time.ParseDuration(stale)
	if err != nil {
		return fmt.Errorf("%w: stale: %w", errBounds, err)
	}
	ctx, cancel := context.WithTimeout(ctx, staleReadTimeout)
	defer cancel()
	_, err = n.replica.ReadStale(ctx, atMost)
	return err
}

// mutate executes an operation in this server's own session.
func (n *node) mutate(w http.ResponseWriter, r *http.Request, operation []byte, absent, present int) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	reply, err := n.client.Do(ctx, operation)
	if err != nil {
		n.writeError(w, r, err)
		return
	}
	switch existed, err := existed(reply); {
	case err != nil:
		http.Error(w, err.Error(), http.StatusBadRequest)
	case existed:
		w.WriteHeader(present)
	default:
		w.WriteHeader(absent)
	}
}

// handleOperation makes one attempt at an operation proposed by a client's own session.
func (n *node) handleOperation(w http.ResponseWriter, r *http.Request) {
	operation, err := io.ReadAll(http.MaxBytesReader(w, r.Body, operationBytesMax))
	if err != nil {
		http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	result := n.propose(ctx, operation)
	if result.Err != nil {
		n.writeError(w, r, result.Err)
		return
	}
	_, _ = w.Write(result.Value) // a client that has disconnected will retry
}

// writeError converts an error to an HTTP status, and redirects to the primary if it is known.
func (n *node) writeError(w http.ResponseWriter, r *http.Request, err error) {
	var notPrimary *replication.NotPrimaryError
	var tooStale *replication.TooStaleError
	var elsewhere redirectError
	primary := replication.ReplicaID(0)
	if errors.As(err, &notPrimary) {
		primary = notPrimary.Primary
	} else if errors.As(err, &tooStale) {
		primary = tooStale.Primary
	} else if errors.As(err, &elsewhere) {
		primary = elsewhere.primary
	}
	switch {
	case errors.Is(err, errBounds):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case errors.Is(err, replication.ErrOutcomeUnknown):
		http.Error(w, err.Error(), http.StatusGatewayTimeout)
	case primary != 0 && primary != n.options.self:
		http.Redirect(w, r, n.options.urls[primary]+r.URL.RequestURI(), http.StatusTemporaryRedirect)
	case errors.Is(err, replication.ErrOverloaded):
		http.Error(w, err.Error(), http.StatusTooManyRequests)
	case errors.Is(err, replication.ErrTooLarge):
		http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
	default: // including a primary that does not serve yet
		w.Header().Set("Retry-After", "1")
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}
