package clerk_test

import (
	"errors"
	"fmt"
	"log"

	"github.com/viewline/viewline/clerk"
)

// With a cache, reads of rarely written keys need no request: here the current tariff and its price. If another client
// has changed either, the function is retried with the new values, so no ticket gets a stale price.
func ExampleOptions_cacheBytes() {
	ctx, c, end := exampleClusterWith(clerk.Options{CacheBytes: 64 << 20})
	defer end()
	sell := func(ticket string) error {
		return c.Update(ctx, func(tx *clerk.Txn) error {
			tariff, err := tx.Get(ctx, "tariff")
			if err != nil {
				return err
			}
			price, err := tx.Get(ctx, "price/"+string(tariff))
			if err != nil {
				return err
			}
			return tx.Put(ticket, price)
		})
	}
	err := errors.Join(
		c.Put(ctx, "price/summer", []byte("12")), c.Put(ctx, "price/winter", []byte("9")),
		c.Put(ctx, "tariff", []byte("summer")), sell("ticket/1"), sell("ticket/2"),
		c.Put(ctx, "tariff", []byte("winter")), sell("ticket/3"),
	)
	if err != nil {
		log.Fatal(err)
	}
	tickets, err := c.GetMulti(ctx, "ticket/1", "ticket/2", "ticket/3")
	if err != nil {
		log.Fatal(err)
	}
	for _, ticket := range tickets {
		fmt.Println(string(ticket.Bytes))
	}
	// Output:
	// 12
	// 12
	// 9
}
