package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/viewline/viewline/clerk"
)

const (
	buyers, items = 64, 1000
	// The buyers stop until their input ends when about lastItems are left.
	lastItems = 200
	// stock counts the items that are left, and sold the others.
	stock, sold = "releases/stock", "releases/sold"
)

// boundedAdder is the transaction of a release that supports bounded adds.
type boundedAdder interface {
	Add(oid string, n int64) error
	AddBounded(oid string, n, lower, upper int64) error
}

// buy checks that the buyers get exactly the items in stock. The caller changes the primaries, and then closes input.
func buy(ctx context.Context, input io.Reader) error {
	c, err := dial(ctx, &recorder{})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // its calls have all returned
	ctx, cancel := context.WithTimeout(ctx, 8*timeout)
	defer cancel()
	if err := errors.Join(c.Put(ctx, stock, []byte(strconv.Itoa(items))), c.Delete(ctx, sold)); err != nil {
		return err
	}
	var bought atomic.Int64
	if err := buyUntil(ctx, &bought, items-lastItems); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, input); err != nil {
		return err
	}
	if err := buyUntil(ctx, &bought, items+1); err != nil {
		return err
	}
	values, err := c.GetMulti(ctx, stock, sold)
	if err != nil {
		return err
	}
	left, counted := string(values[0].Bytes), string(values[1].Bytes)
	if bought.Load() != items || left != "0" || counted != strconv.Itoa(items) {
		return fmt.Errorf("of %d items, %d were bought, %s sold and %s left", items, bought.Load(), counted, left)
	}
	return nil
}

// buyUntil runs the buyers until they have bought enough, or none is left. Its clerk is new, so it has not learned yet
// whether the primaries check bounds.
func buyUntil(ctx context.Context, bought *atomic.Int64, enough int64) error {
	c, err := dial(ctx, &recorder{})
	if err != nil {
		return err
	}
	errs := make([]error, buyers)
	var running sync.WaitGroup
	for buyer := range buyers {
		running.Go(func() {
			for bought.Load() < enough {
				if err := c.Update(ctx, buyOne); err != nil {
					if !strings.Contains(err.Error(), "out of bounds") { // not every release has the error
						errs[buyer] = err
					}
					return
				}
				bought.Add(1)
			}
		})
	}
	running.Wait()
	return errors.Join(errors.Join(errs...), c.Close())
}

func buyOne(tx *clerk.Txn) error {
	able, ok := any(tx).(boundedAdder)
	if !ok {
		return errors.New("this release has no bounded adds")
	}
	return errors.Join(able.AddBounded(stock, -1, 0, math.MaxInt64), able.Add(sold, 1))
}
