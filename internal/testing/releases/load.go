package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
)

const (
	// There are few keys, so that other clients soon read every write.
	keyCount = 100
	callers  = 4
	// pause is the delay between two transactions of a caller. It keeps the load steady and leaves CPU time for the
	// nodes.
	pause = 20 * time.Millisecond
)

// sum is a counter that the loads increment in separate transactions, which are not part of any history. verify
// compares it with the number of those transactions.
const sum = "releases/sum"

// adder is the clerk of a release that supports atomic operations.
type adder interface {
	Add(ctx context.Context, oid string, n int64) error
}

// asAdder returns the client if it and the cluster can add, or else nil.
func asAdder(ctx context.Context, c any) (adder, error) {
	able, ok := c.(adder)
	if !ok {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := able.Add(ctx, sum, 1)
	if err != nil && strings.Contains(err.Error(), "the cluster needs an upgrade") { // not every release has the error
		return nil, nil
	}
	return able, err
}

func oid(n int) string { return fmt.Sprintf("releases/%d", n) }

// load runs transactions until ctx ends, and writes the history of those that committed. It fails if any transaction
// fails.
func load(ctx context.Context, name, path string) error {
	recorder := &recorder{}
	c, err := dial(ctx, recorder)
	if err != nil {
		return err
	}
	able, err := asAdder(ctx, c)
	if err != nil {
		return errors.Join(err, c.Close())
	}
	began := time.Now()
	errs := make([]error, callers)
	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for number := 0; ctx.Err() == nil && errs[caller] == nil; number++ {
				errs[caller] = transact(context.WithoutCancel(ctx), c, fmt.Sprintf("%s %d %d", name, caller, number))
				if able != nil && errs[caller] == nil {
					errs[caller] = add(context.WithoutCancel(ctx), able)
				}
				time.Sleep(pause)
			}
		})
	}
	running.Wait()
	fmt.Printf("%s: %d transactions in %v\n", name, recorder.count(), time.Since(began).Round(time.Second))
	return errors.Join(errors.Join(errs...), c.Close(), recorder.write(path))
}

func add(ctx context.Context, able adder) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return able.Add(ctx, sum, 1)
}

// transact reads two keys and usually writes one or both. The value is different for each call.
func transact(ctx context.Context, c *clerk.Clerk, value string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	first := rand.IntN(keyCount)
	oids := []string{oid(first), oid((first + 1 + rand.IntN(keyCount-1)) % keyCount)}
	var err error
	if rand.IntN(4) == 0 {
		err = c.View(ctx, func(s *clerk.Snapshot) error {
			_, err := s.GetMulti(ctx, oids...)
			return err
		})
	} else {
		err = c.Update(ctx, func(tx *clerk.Txn) error {
			_, err := tx.GetMulti(ctx, oids...)
			for _, oid := range oids[:rand.IntN(len(oids)+1)] {
				err = errors.Join(err, tx.Put(oid, []byte(value)))
			}
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("transaction %s: %w", value, err)
	}
	return nil
}
