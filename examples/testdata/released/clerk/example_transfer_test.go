package clerk_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
)

var errNoFunds = errors.New("insufficient funds")

func payBob(ctx context.Context, c *clerk.Clerk, amount int) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return c.Update(ctx, func(tx *clerk.Txn) error {
		values, err := tx.GetMulti(ctx, "alice", "bob")
		if err != nil {
			return err
		}
		var balances [2]int
		for i, value := range values {
			balances[i], err = strconv.Atoi(cmp.Or(string(value.Bytes), "0")) // an absent account is empty
			if err != nil {
				return err
			}
		}
		if balances[0] < amount {
			return errNoFunds
		}
		return errors.Join(
			tx.Put("alice", []byte(strconv.Itoa(balances[0]-amount))),
			tx.Put("bob", []byte(strconv.Itoa(balances[1]+amount))),
		)
	})
}

// A transfer changes both accounts or neither.
func ExampleClerk_Update_transfer() {
	ctx, c, end := exampleCluster()
	defer end()
	fmt.Println(c.Put(ctx, "alice", []byte("100")))
	fmt.Println(payBob(ctx, c, 60))
	fmt.Println(payBob(ctx, c, 60))
	balance, err := c.Get(ctx, "bob")
	fmt.Println(string(balance), err)
	// Output:
	// <nil>
	// <nil>
	// insufficient funds
	// 60 <nil>
}
