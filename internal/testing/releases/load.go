package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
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

func oid(n int) string { return fmt.Sprintf("releases/%d", n) }

// load runs transactions until ctx ends, and writes the history of those that committed. It fails if any transaction
// fails.
func load(ctx context.Context, name, path string) error {
	recorder := &recorder{}
	c, err := dial(ctx, recorder)
	if err != nil {
		return err
	}
	began := time.Now()
	errs := make([]error, callers)
	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for number := 0; ctx.Err() == nil && errs[caller] == nil; number++ {
				errs[caller] = transact(context.WithoutCancel(ctx), c, fmt.Sprintf("%s %d %d", name, caller, number))
				if errs[caller] == nil {
					errs[caller] = add(context.WithoutCancel(ctx), c)
				}
				time.Sleep(pause)
			}
		})
	}
	running.Wait()
	fmt.Printf("%s: %d transactions in %v\n", name, recorder.count(), time.Since(began).Round(time.Second))
	return errors.Join(errors.Join(errs...), c.Close(), recorder.write(path))
}

func add(ctx context.Context, c *clerk.Clerk) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.Add(ctx, sum, 1)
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
