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
	// There are few objects, so that every write is soon read by other clients.
	objects = 100
	callers = 4
	// pause is the time between two transactions of a caller: the load is steady, and leaves the machine to the nodes.
	pause = 20 * time.Millisecond
)

// sum is an object to which loads add, in transactions of their own that are in no history: the judge compares it with their number.
const sum = "releases/sum"

// adder is a client of a release that can change objects without a read.
type adder interface {
	Add(ctx context.Context, oid string, n int64) error
}

// asAdder returns the client if it and the cluster can add, or else nil.
func asAdder(ctx context.Context, c any) (adder, error) {
	able, ok := c.(adder)
	if !ok {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := able.Add(ctx, sum, 1)
	if err != nil && strings.Contains(err.Error(), "the cluster needs an upgrade") { // not every release has the error
		return nil, nil
	}
	return able, err
}

func oid(object int) string { return fmt.Sprintf("releases/%d", object) }

// load makes transactions until ctx ends, and writes the history of those that committed. It fails if one of them does.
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
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return able.Add(ctx, sum, 1)
}

// transact reads some objects and, most times, writes some of them. The value is different for each call.
func transact(ctx context.Context, c *clerk.Clerk, value string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	first := rand.IntN(objects)
	oids := []string{oid(first), oid((first + 1 + rand.IntN(objects-1)) % objects)}
	var err error
	if rand.IntN(4) == 0 {
		err = c.View(ctx, func(s *clerk.Snapshot) error {
			_, err := s.GetMulti(ctx, oids...)
			return err
		})
	} else {
		err = c.Update(ctx, func(tx *clerk.Txn) error {
			_, err := tx.GetMulti(ctx, oids...)
			for _, oid := range oids[:1+rand.IntN(len(oids))] {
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
