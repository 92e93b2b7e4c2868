package model

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// In the model, a session lives as long as its key, and its nodes as long as the session. The results of Renew and
// Close are checked against that key.

const (
	sessionOwners = 2
	workerPrefix  = "/worker-"
)

// workerPath returns the path of the ephemeral node that an owner creates in each of its sessions.
func workerPath(owner int) string { return fmt.Sprint(workerPrefix, owner) }

func sessionKey(id string) string { return treePrefix + "o/" + id }

func (s *state) hasSession(id string) bool {
	_, exists := s.keys[sessionKey(id)]
	return exists
}

// dropEphemeralNodes removes the nodes that end with a key. Closing a session removes all its nodes at once. An expiry
// has millisecond precision, so within the session's last millisecond each node ends with its own entry.
func (s *state) dropEphemeralNodes(key string) {
	for at, n := range s.nodes {
		if n.session == "" {
			continue
		}
		endsWith := sessionKey(n.session)
		if s.ts.Millis() == s.sessionEnds[n.session].Millis() {
			endsWith = treePrefix + "e/" + s.nodes[path.Dir(at)].version.ID + "/" + path.Base(at)
		}
		if key == endsWith {
			delete(s.nodes, at)
		}
	}
}

// checkSessions returns an error if a node has outlived its session.
func (s *state) checkSessions() error {
	for at, n := range s.nodes {
		if n.session != "" && s.ts.Millis() > s.sessionEnds[n.session].Millis() {
			return fmt.Errorf("%s did not expire with its session, at %d", n.describe(at), s.sessionEnds[n.session])
		}
	}
	return nil
}

// session returns the ID of an owner's latest session, which may have ended, or "".
func (w *Workload) session(owner int) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sessions[owner]
}

// ownSession opens a session and renews it for a while. It then closes it, or lets it expire.
func (w *Workload) ownSession(ctx context.Context, c *client, owner int) {
	ttl := w.between(tree.TTLMin, 3*time.Second).Truncate(time.Millisecond)
	session, err := c.tree.OpenSession(ctx, ttl)
	if err != nil {
		w.Tolerate("OpenSession", err)
		return
	}
	w.mu.Lock()
	w.sessions[owner] = session.ID()
	w.mu.Unlock()
	end := time.Now().Add(w.between(0, 8*time.Second))
	for n := 0; time.Now().Before(end) && w.pause(ctx, w.mix.Load().pauseMax); n++ {
		if n%8 == 0 { // other transactions remove it
			w.createNode(ctx, c, workerPath(owner), session.ID())
		}
		if !w.renew(ctx, c, session, ttl) {
			return
		}
	}
	if w.below(3) == 0 {
		return
	}
	err = session.Close(ctx)
	w.Tolerate("Session.Close", err)
	if err == nil {
		w.assertEnded(ctx, c, "a closed session is gone", session.ID())
	}
}

// renew renews a session, and reports whether it may still be alive.
func (w *Workload) renew(ctx context.Context, c *client, session *tree.Session, ttl time.Duration) bool {
	before, err := c.now(ctx)
	began := time.Now()
	if err == nil {
		err = session.Renew(ctx)
	}
	if errors.Is(err, tree.ErrSessionExpired) {
		w.assertEnded(ctx, c, "an expired session is gone", session.ID())
		return false
	}
	w.Tolerate("Session.Renew", err)
	if err == nil {
		w.mu.Lock()
		w.renewals[session.ID()] = append(w.renewals[session.ID()], renewal{began, time.Now()})
		w.mu.Unlock()
		w.assertNow(ctx, c, "a renewed session lasts", []any{session.ID(), before, ttl}, func(s *state) bool {
			return s.sessionEnds[session.ID()] >= before+txn.TimestampAt(uint64(ttl.Milliseconds()))
		})
	}
	return true
}

func (w *Workload) assertEnded(ctx context.Context, c *client, claim, id string) {
	w.assertNow(ctx, c, claim, id, func(s *state) bool { return !s.hasSession(id) })
}

// renewal is a successful call of Renew.
type renewal struct{ start, end time.Time }

// noteRenewals counts the run if it commits although a session was renewed after the run had read one of its nodes.
func (r *run) noteRenewals(session string) {
	read := time.Now()
	r.addWrite("use a session", session, func(*state) {
		during := func(call renewal) bool { return call.start.After(read) && call.end.Before(r.end) }
		if slices.ContainsFunc(r.w.renewals[session], during) {
			r.w.counts["renewals during a transaction"]++
		}
	})
}
