package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

// placeOrder stores an order, and adds a message about it to the outbox.
func placeOrder(ctx context.Context, c *clerk.Clerk, id string) error {
	return c.Update(ctx, func(tx *clerk.Txn) error {
		if err := tx.Put("order/"+id, []byte("placed")); err != nil {
			return err
		}
		return tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
			key, err := keys.Pack("outbox", stamp)
			return key, []byte("placed " + id), err
		})
	})
}

// followOutbox passes the messages to send in their order, until that fails. It begins with the stored ones.
func followOutbox(ctx context.Context, c *clerk.Clerk, send func(key string, message []byte) error) error {
	outbox, err := keys.Prefix("outbox")
	if err != nil {
		return err
	}
	after, err := clerk.DoView(ctx, c, func(s *clerk.Snapshot) (txn.Timestamp, error) {
		for entry, err := range s.Scan(ctx, outbox, clerk.ScanOptions{}) {
			if err == nil {
				err = send(entry.OID, entry.Value)
			}
			if err != nil {
				return 0, err
			}
		}
		return s.Timestamp(), nil
	})
	if err != nil {
		return err
	}
	for event, err := range c.Watch(ctx, after, clerk.WatchOptions{}, outbox) {
		if err == nil && event.Present {
			err = send(event.OID, event.Bytes)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// An outbox has a message for each transaction that has committed, in the order of the commits. The reader deletes a
// message after it has sent it, so a reader that restarts may repeat one, but misses none.
func ExampleTxn_PutStamped() {
	ctx, c, end := exampleCluster()
	defer end()
	if err := errors.Join(placeOrder(ctx, c, "pear"), placeOrder(ctx, c, "apple")); err != nil {
		log.Fatal(err)
	}

	sent := make(chan string)
	go func() {
		defer close(sent)
		_ = followOutbox(ctx, c, func(key string, message []byte) error { // it ends with ctx
			sent <- string(message)
			return c.Delete(ctx, key)
		})
	}()
	fmt.Println(<-sent)
	fmt.Println(<-sent)
	if err := placeOrder(ctx, c, "fig"); err != nil {
		log.Fatal(err)
	}
	fmt.Println(<-sent)
	// Output:
	// placed pear
	// placed apple
	// placed fig
}
