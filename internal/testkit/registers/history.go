package registers

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testkit/workload"
)

// operationsMax limits the length of a history. Clients stop when it is reached.
const operationsMax = 4_000_000

// outcomeTimeout limits the lookup of a put's unknown outcome.
const outcomeTimeout = 30 * time.Second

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

// History is the register workload. It records every operation with its call and return time. It is safe for concurrent use.
type History struct {
	began        time.Time
	chooseKey    func(*rand.Rand) string
	checkTimeout time.Duration
	lastValue    atomic.Uint64

	mu         sync.Mutex // guards the fields below
	operations []porcupine.Operation
	counts     Counts
}

// New returns an empty history that begins now. chooseKey picks the key of each operation; the keys must not exist yet.
// checkTimeout limits Check.
func New(chooseKey func(*rand.Rand) string, checkTimeout time.Duration) *History {
	return &History{began: time.Now(), chooseKey: chooseKey, checkTimeout: checkTimeout}
}

// Setup does nothing, because the registers start out absent.
func (*History) Setup(context.Context, *clerk.Clerk) error { return nil }

// Step runs one Put, Get or GetLatest. Every value is written only once, so each read identifies its writer.
func (h *History) Step(ctx context.Context, client *workload.Client) error {
	if !h.room() {
		return workload.ErrDone
	}
	a := access{oid: h.chooseKey(client.Random), put: client.Random.IntN(2) == 0}
	switch {
	case a.put:
		a.value = strconv.FormatUint(h.lastValue.Add(1), 10)
		h.put(ctx, client, a)
	case client.Random.IntN(2) == 0:
		h.get(ctx, client.ID, a, client.Clerk.Get)
	default:
		h.get(ctx, client.ID, a, client.Clerk.GetLatest)
	}
	return nil
}

func (h *History) room() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.operations) < operationsMax
}

func (h *History) now() int64 { return time.Since(h.began).Nanoseconds() }

// put writes within its context's time. If the outcome is unknown, it asks for it at once; that answer is final.
// Puts that certainly did not happen are not part of the history.
func (h *History) put(patient context.Context, client *workload.Client, a access) {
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
