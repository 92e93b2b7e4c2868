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
	"github.com/viewline/viewline/internal/verify/workload"
)

// operationsMax limits the length of a history. Clients stop when it is reached.
const operationsMax = 4_000_000

// outcomeTimeout limits the lookup of a put's unknown outcome.
const outcomeTimeout = 30 * time.Second

// access is the input and the result of one operation on one key.
type access struct {
	oid   string
	put   bool
	value string // written or read; empty if the key was absent
}

// Counts are the operations of a history.
type Counts struct {
	// Puts and Gets count the operations that succeeded.
	Puts int `json:"puts"`
	Gets int `json:"gets"`
	// Unknown counts the puts whose outcome was unknown at first. Settled of them turned out to have committed and
	// Fenced to have aborted; the others may take effect at any later time.
	Unknown int `json:"unknown"`
	Settled int `json:"settled"`
	Fenced  int `json:"fenced"`
	// Refused counts the puts that definitely had no effect, and the gets that failed.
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
	if !h.belowLimit() {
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

func (h *History) belowLimit() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.operations) < operationsMax
}

func (h *History) now() int64 { return time.Since(h.began).Nanoseconds() }

// put writes a key. If the outcome is unknown, it looks the outcome up at once; that result is final. Puts that
// definitely had no effect are left out of the history.
func (h *History) put(ctx context.Context, client *workload.Client, a access) {
	call := h.now()
	err := client.Clerk.Put(ctx, a.oid, []byte(a.value))
	var lost *clerk.UnknownError
	if !errors.As(err, &lost) {
		h.record(client.ID, a, call, h.now(), func(c *Counts) bool {
			if err != nil {
				c.Refused++
				return false
			}
			c.Puts++
			return true
		})
		return
	}
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), outcomeTimeout)
	defer cancel()
	outcome, err := client.Clerk.Outcome(limited, lost.Attempt)
	returned := h.now()
	if err != nil {
		returned = math.MaxInt64 // it may happen at any later time
	}
	h.record(client.ID, a, call, returned, func(c *Counts) bool {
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
	h.record(id, a, call, h.now(), func(c *Counts) bool {
		if err != nil && !errors.Is(err, clerk.ErrNotFound) {
			c.Refused++
			return false
		}
		c.Gets++
		return true
	})
}

// record calls count with the lock held, and appends the operation to the history if count returns true.
func (h *History) record(id int, a access, call, returned int64, count func(*Counts) bool) {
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
