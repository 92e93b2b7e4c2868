package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
)

// deleteTimeout bounds one transaction of Delete or Count.
const deleteTimeout = 10 * time.Second

// deletesMax bounds the keys in one such transaction.
const deletesMax = 1000

// Delete removes all keys that a Run with these options may have written; Prefix must be set. If the cluster does not
// respond, it fails and can be retried.
func Delete(ctx context.Context, target Target, options Options) error {
	return eachBatch(ctx, target, options, deleteKeys)
}

func deleteKeys(ctx context.Context, c *clerk.Clerk, oids []string) error {
	return c.Update(ctx, func(tx *clerk.Txn) (err error) {
		for _, oid := range oids {
			err = errors.Join(err, tx.Delete(oid))
		}
		return err
	})
}

// Count returns how many of the keys that a Run with these options may have written exist.
func Count(ctx context.Context, target Target, options Options) (count int, err error) {
	err = eachBatch(ctx, target, options, func(ctx context.Context, c *clerk.Clerk, oids []string) error {
		values, err := c.GetMulti(ctx, oids...)
		for _, value := range values {
			if value.Present {
				count++
			}
		}
		return err
	})
	return count, err
}

// eachBatch calls do with the keys of a run, in batches.
func eachBatch(ctx context.Context, target Target, options Options, do func(context.Context, *clerk.Clerk, []string) error) (err error) {
	if options.Prefix == "" {
		return fmt.Errorf("%w: the run's key prefix is required", ErrOptions)
	}
	options = options.WithDefaults()
	limited, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	c, err := target.Dial(limited, clerk.Hooks{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	part := func(oids []string) error {
		ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
		defer cancel()
		return do(ctx, c, oids)
	}
	if options.Kind == Queue || !options.isBuiltIn() { // the keys are not known in advance
		return scanPages(ctx, c, options.Prefix, func(page []clerk.Object) error { return part(keysOf(page)) })
	}
	for first, count := 0, options.Names(); first < count; first += deletesMax {
		var oids []string
		for number := first; number < min(first+deletesMax, count); number++ {
			oids = append(oids, options.oid(number))
		}
		if err := part(oids); err != nil {
			return err
		}
	}
	return nil
}

func keysOf(page []clerk.Object) []string {
	keys := make([]string, len(page))
	for i, object := range page {
		keys[i] = object.OID
	}
	return keys
}
