package chaos

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/verify/workload"
)

// The sizes of Options.Spill. Half of the memory is for the history, within which watchers must resume after a fault.
const (
	spillMemory         = 64 << 20
	ballastValueBytes   = 16 << 10
	ballastKeysPerShard = spillMemory * 5 / 4 / ballastValueBytes
	ballastBatch        = 64
	ballastPause        = 50 * time.Millisecond
	ballastTimeout      = 5 * time.Minute
	ballastPrefix       = "ballast/"
)

// ErrBallast means that a key on disk is missing or has changed.
var ErrBallast = errors.New("chaos: the data on disk are wrong")

// ballast is a workload with more data than memory. Its steps write values again, which causes folds.
type ballast struct{ keys int }

func ballastKey(n int) string { return fmt.Sprintf("%s%08d", ballastPrefix, n) }

func ballastValue(n int) []byte {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], uint64(n))
	value := make([]byte, ballastValueBytes)
	_, _ = rand.NewChaCha8(seed).Read(value) // it cannot fail
	return value
}

// Setup implements workload.Workload.
func (b ballast) Setup(ctx context.Context, c *clerk.Clerk) (err error) {
	for first := 0; first < b.keys && err == nil; first += ballastBatch {
		err = c.Update(ctx, func(tx *clerk.Txn) (err error) {
			for n := first; n < min(first+ballastBatch, b.keys) && err == nil; n++ {
				err = tx.Put(ballastKey(n), ballastValue(n))
			}
			return err
		})
	}
	return err
}

// Step implements workload.Workload.
func (b ballast) Step(ctx context.Context, client *workload.Client) error {
	n := client.Random.IntN(b.keys)
	value, err := client.Clerk.Get(ctx, ballastKey(n))
	if errors.Is(err, clerk.ErrNotFound) || err == nil && !bytes.Equal(value, ballastValue(n)) {
		return fmt.Errorf("%w: key %s has %d bytes", ErrBallast, ballastKey(n), len(value))
	}
	if err == nil {
		_ = client.Clerk.Put(ctx, ballastKey(n), value) // either outcome leaves the same value
	}
	return nil
}

// Check implements workload.Workload.
func (b ballast) Check(ctx context.Context, c *clerk.Clerk) error {
	return c.View(ctx, func(s *clerk.Snapshot) error {
		n := 0
		for object, err := range s.Scan(ctx, clerk.Prefix(ballastPrefix), clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			if object.OID != ballastKey(n) || !bytes.Equal(object.Value, ballastValue(n)) {
				break
			}
			n++
		}
		if n != b.keys {
			return fmt.Errorf("%w: a scan differs at key %s", ErrBallast, ballastKey(n))
		}
		return nil
	})
}

// checkSpilled returns an ErrVoid if Options.Spill has had no effect.
func (r *run) checkSpilled(ctx context.Context) error {
	if !r.options.Spill {
		return nil
	}
	survey := r.target.SurveyStates
	if r.cluster != nil {
		survey = r.cluster.Survey // it is faster
	}
	var spilled, stored uint64
	for _, replica := range survey(ctx) {
		shard := counters.OfShard(replica.Counters)
		if shard.Spilled {
			spilled++
		}
		stored += shard.DiskBytes
	}
	if stored == 0 {
		return fmt.Errorf("%w: no replica has data on disk", ErrVoid)
	}
	r.say("%d replicas have spilled, and have %d MiB on disk.", spilled, stored>>20)
	return nil
}
