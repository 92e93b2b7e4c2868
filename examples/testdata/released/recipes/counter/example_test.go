package counter_test

import (
	"fmt"
	"log"

	"example.com/released/recipes/internal/example"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/recipes/counter"
)

// Each order gets a unique number.
func ExampleCounter_Next() {
	ctx, c, end := example.Cluster()
	defer end()
	orders, err := counter.New(c, "orders")
	if err != nil {
		log.Fatal(err)
	}
	for range 2 {
		fmt.Println(orders.Next(ctx))
	}
	fmt.Println(orders.NextBlock(ctx, 100)) // 3 to 102
	fmt.Println(orders.Next(ctx))
	// Output:
	// 1 <nil>
	// 2 <nil>
	// 3 <nil>
	// 103 <nil>
}

// The counter is updated if and only if the sale is stored.
func ExampleCounter_AddIn() {
	ctx, c, end := example.Cluster()
	defer end()
	sold, err := counter.New(c, "sold")
	if err != nil {
		log.Fatal(err)
	}
	err = c.Update(ctx, func(tx *clerk.Txn) error {
		if err := tx.Put("sales/7", []byte("3 tickets")); err != nil {
			return err
		}
		return sold.AddIn(tx, 3)
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(sold.Value(ctx))
	// Output: 3 <nil>
}
