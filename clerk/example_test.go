package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// transfer moves an amount between two accounts on any shards. After a conflict with another transaction, Update
// retries the function.
func transfer(ctx context.Context, c *clerk.Clerk, from, to string, amount int) error {
	return c.Update(ctx, func(tx *clerk.Txn) error {
		values, err := tx.GetMulti(ctx, from, to)
		if err != nil {
			return err
		}
		have, _ := strconv.Atoi(string(values[0].Bytes))
		other, _ := strconv.Atoi(string(values[1].Bytes))
		if have < amount {
			return fmt.Errorf("%s has only %d", from, have) // the transaction is aborted
		}
		return errors.Join(tx.Put(from, []byte(strconv.Itoa(have-amount))), tx.Put(to, []byte(strconv.Itoa(other+amount))))
	})
}

// Example connects to a cluster at the default address of viewline start, and moves money.
func Example() {
	ctx := context.Background()
	c, err := clerk.Dial(ctx, clerk.Options{Coordinators: []string{"127.0.0.1:7001"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	err = transfer(ctx, c, "alice", "bob", 30)
	var unknown *clerk.UnknownError
	switch {
	case err == nil:
		fmt.Println("done")
	case errors.As(err, &unknown):
		later, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute) // ctx has ended
		defer cancel()
		outcome, err := c.Outcome(later, unknown.Attempt) // the transaction may have committed; Outcome resolves it
		fmt.Println(outcome.Committed, err)
	default:
		fmt.Println("nothing happened:", err)
	}
}

// The error of a cancelled call does not match the cause of its context, which may come from another call.
func ExampleClerk_Update_errors() {
	ctx, c, end := exampleCluster()
	defer end()
	errNoFunds := errors.New("no funds")
	report := func(ctx context.Context, pay func(*clerk.Txn) error) string {
		switch err := c.Update(ctx, pay); {
		case err == nil:
			return "paid"
		case errors.Is(err, errNoFunds):
			return "declined"
		case errors.Is(err, clerk.ErrOutcomeUnknown):
			return "perhaps paid" // ask Outcome
		case clerk.CanRetry(ctx, err):
			return "try again"
		default:
			return "not paid"
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	fmt.Println(report(ctx, func(*clerk.Txn) error { return errNoFunds }))
	cancel(errNoFunds) // as an errgroup does
	fmt.Println(report(ctx, func(tx *clerk.Txn) error {
		_, err := tx.AddWithin(ctx, "bob", 10, 0, 100)
		return err
	}))
	// Output:
	// declined
	// not paid
}

// Update retries its function until the transaction commits, so the function must not have side effects. An error of
// the function aborts the transaction.
func ExampleClerk_Update() {
	ctx, c, end := exampleCluster()
	defer end()
	increment := func() error {
		return c.Update(ctx, func(tx *clerk.Txn) error {
			value, err := tx.Get(ctx, "visitors")
			if err != nil && !errors.Is(err, clerk.ErrNotFound) {
				return err
			}
			count, _ := strconv.Atoi(string(value)) // an absent counter is 0
			return tx.Put("visitors", []byte(strconv.Itoa(count+1)))
		})
	}
	results := make(chan error)
	for range 10 {
		go func() { results <- increment() }()
	}
	for range 10 {
		if err := <-results; err != nil {
			fmt.Println(err)
		}
	}
	value, err := c.Get(ctx, "visitors")
	fmt.Println(string(value), err)
	// Output: 10 <nil>
}

// A View reads several keys from one snapshot, which contains every commit acknowledged before the call.
func ExampleClerk_View() {
	ctx, c, end := exampleCluster()
	defer end()
	for _, account := range []string{"alice", "bob"} {
		if err := c.Put(ctx, account, []byte("50")); err != nil {
			fmt.Println(err)
		}
	}
	sum := 0
	err := c.View(ctx, func(s *clerk.Snapshot) error {
		values, err := s.GetMulti(ctx, "alice", "bob", "carol")
		for _, value := range values {
			if value.Present {
				amount, _ := strconv.Atoi(string(value.Bytes))
				sum += amount
			}
		}
		return err
	})
	fmt.Println(sum, err)
	// Output: 100 <nil>
}

// A caller that uses Begin and Commit must handle conflicts; the error names the reason and the keys. Here both
// transactions read a key that the first one then writes.
func ExampleTxn_Commit() {
	ctx, c, end := exampleCluster()
	defer end()
	first, second := c.Begin(), c.Begin()
	for _, tx := range []*clerk.Txn{first, second} {
		if _, err := tx.Get(ctx, "seat/12"); errors.Is(err, clerk.ErrNotFound) {
			fmt.Println("free:", tx.Put("seat/12", []byte("taken")))
		}
	}
	_, err := first.Commit(ctx)
	fmt.Println("first:", err)
	_, err = second.Commit(ctx)
	var aborted *clerk.AbortedError
	if errors.As(err, &aborted) {
		fmt.Println("second:", aborted.Verdict.Reason == txn.StaleRead, aborted.Verdict.OIDs)
	}
	// Output:
	// free: <nil>
	// free: <nil>
	// first: <nil>
	// second: true [seat/12]
}

// A context that ends during a commit may leave the outcome unknown. Only then is Outcome needed. It works with any
// clerk of the cluster, even if the first one no longer exists. It decides transactions that were undecided, so its
// result is final.
func ExampleClerk_Outcome() {
	ctx, c, end := exampleCluster()
	defer end()
	order := func(ctx context.Context) (done bool, err error) {
		err = c.Put(ctx, "order/7", []byte("two of them"))
		var unknown *clerk.UnknownError
		if !errors.As(err, &unknown) {
			return err == nil, err // whether the transaction committed
		}
		fmt.Println("asking for", unknown.Attempt)
		later, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		outcome, err := c.Outcome(later, unknown.Attempt)
		return outcome.Committed, err
	}
	fmt.Println(order(ctx))
	// Output: true <nil>
}

// A key's slot never changes. The shard map gives the slot's shard and that shard's addresses.
func ExampleClerk_WhoServes() {
	ctx, c, end := exampleCluster()
	defer end()
	place, err := c.WhoServes(ctx, "alice")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("slot %d, shard %d, version %d of the map, %d replica\n", place.Slot, place.Shard, place.MapVersion, len(place.Members))
	// Output: slot 175, shard 1, version 1 of the map, 1 replica
}

// ExampleSnapshot_Scan lists the users whose names begin with "a".
func ExampleSnapshot_Scan() {
	ctx, c, end := exampleCluster()
	defer end()
	for _, name := range []string{"alice", "anna", "bob"} {
		if err := c.Put(ctx, "user/"+name, []byte("hello")); err != nil {
			log.Fatal(err)
		}
	}
	err := c.View(ctx, func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(ctx, clerk.Prefix("user/a"), clerk.ScanOptions{Limit: 100}) {
			if err != nil {
				return err
			}
			fmt.Printf("%s: %s\n", object.OID, object.Value)
		}
		return nil
	})
	fmt.Println(err)
	// Output:
	// user/alice: hello
	// user/anna: hello
	// <nil>
}
