package registers

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/viewline/viewline/clerk"
)

// operationsMax limits the length of a history. Clients stop when it is reached.
const operationsMax = 4_000_000

// Timeouts of an operation, and of asking for the outcome of a put whose outcome is unknown.
const (
	operationTimeout = 2 * time.Second
	outcomeTimeout   = 30 * time.Second
)

// access is the input and the result of one operation on one object.
type access struct {
	oid   string
	put   bool
	value string // written, or read; empty: the object was absent
}

// Counts are the operations of a history.
type Counts struct {
	// Puts and Gets are the operations with an answer.
	Puts int `json:"puts"`
	Gets int `json:"gets"`
	// Unknown counts the puts without a known outcome at first. Settled of them turned out to have happened and
	// Fenced not to have happened; the others may have happened at any later time.
	Unknown int `json:"unknown"`
	Settled int `json:"settled"`
	Fenced  int `json:"fenced"`
	// Refused counts puts that certainly did not happen, and gets without an answer.
	Refused int `json:"refused"`
}

// History records what clients did, and when. It is safe for concurrent use.
type History struct {
	began time.Time

	mu         sync.Mutex // guards what follows
	operations []porcupine.Operation
	counts     Counts
}

// New returns an empty history that begins now. The objects that the clients will use must be absent.
func New() *History { return &History{began: time.Now()} }

// Client is one client. It does one operation after another.
type Client struct {
	// ID is different for every client.
	ID    int
	Clerk *clerk.Clerk
	// Object chooses the object of the next operation.
	Object func(random *rand.Rand) string
	// Pause is the pause after each operation.
	Pause time.Duration
	// Hurried is the timeout of every fifth operation, instead of 2 s; 0 means that these have 2 s too. If a fault
	// delays such a put, its outcome is unknown, and the client asks for it.
	Hurried time.Duration
}

// hurriedEvery: one operation in hurriedEvery has the shorter timeout.
const hurriedEvery = 5

// patience returns the timeout of the client's nth operation.
func (c *Client) patience(n int) time.Duration {
	if c.Hurried > 0 && n%hurriedEvery == 0 {
		return c.Hurried
	}
	return operationTimeout
}

// Run runs a client until ctx ends. It reads, with Get and GetLatest, and writes. Every value is written only once,
// so each read identifies its writer.
func (h *History) Run(ctx context.Context, client Client) {
	random := rand.New(rand.NewPCG(uint64(client.ID), 7))
	for n := 0; ctx.Err() == nil && h.room(); n++ {
		a := access{oid: client.Object(random), put: random.IntN(2) == 0}
		patient, cancel := context.WithTimeout(context.WithoutCancel(ctx), client.patience(n))
		switch {
		case a.put:
			a.value = fmt.Sprintf("%d/%d", client.ID, n)
			h.put(patient, client, a)
		case random.IntN(2) == 0:
			h.get(patient, client.ID, a, client.Clerk.Get)
		default:
			h.get(patient, client.ID, a, client.Clerk.GetLatest)
		}
		cancel()
		rest(ctx, client.Pause)
	}
}

func rest(ctx context.Context, pause time.Duration) {
	if pause <= 0 {
		return
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

func (h *History) room() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.operations) < operationsMax
}

func (h *History) now() int64 { return time.Since(h.began).Nanoseconds() }

// put writes within its context's time. If the outcome is unknown, it asks for it at once; that answer is final.
// Puts that certainly did not happen are not part of the history.
func (h *History) put(patient context.Context, client Client, a access) {
	call := h.now()
	err := client.Clerk.Put(patient, a.oid, []byte(a.value))
	var lost *clerk.UnknownError
	if !errors.As(err, &lost) {
		h.note(client.ID, a, call, h.now(), func(c *Counts) bool {
			if err != nil {
				c.Refused++
				return false
			}
			c.Puts++
			return true
		})
		return
	}
	limited, cancel := context.WithTimeout(context.WithoutCancel(patient), outcomeTimeout)
	defer cancel()
	outcome, err := client.Clerk.Outcome(limited, lost.Attempt)
	returned := h.now()
	if err != nil {
		returned = math.MaxInt64 // it may happen at any later time
	}
	h.note(client.ID, a, call, returned, func(c *Counts) bool {
		c.Unknown++
		switch {
		case err != nil:
		case outcome.Committed:
			c.Settled++
		default:
			c.Fenced++
			return false
		}
		return true
	})
}

func (h *History) get(ctx context.Context, id int, a access, get func(context.Context, string) ([]byte, error)) {
	call := h.now()
	value, err := get(ctx, a.oid)
	a.value = string(value)
	h.note(id, a, call, h.now(), func(c *Counts) bool {
		if err != nil && !errors.Is(err, clerk.ErrNotFound) {
			c.Refused++
			return false
		}
		c.Gets++
		return true
	})
}

// note counts an operation, and records it if it belongs to the history.
func (h *History) note(id int, a access, call, returned int64, count func(*Counts) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if count(&h.counts) {
		h.operations = append(h.operations, porcupine.Operation{ClientId: id, Input: a, Call: call, Output: a, Return: returned})
	}
}

// Counts may be called while clients run.
func (h *History) Counts() Counts {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts
}
