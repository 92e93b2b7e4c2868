package clerk_test

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/viewline/viewline/clerk"
)

// Concurrent clients can increment one counter. None of them reads it, so they do not conflict.
func ExampleClerk_Add() {
	ctx, c, end := exampleCluster()
	defer end()
	results := make(chan error)
	for range 10 {
		go func() { results <- c.Add(ctx, "visitors", 1) }()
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

// A sale updates three keys atomically.
func ExampleTxn_Add() {
	ctx, c, end := exampleCluster()
	defer end()
	sell := func(price int64) error {
		return c.Update(ctx, func(tx *clerk.Txn) error {
			return errors.Join(tx.Add("sales", 1), tx.Add("income", price), tx.Max("best sale", price), tx.Min("worst sale", price))
		})
	}
	fmt.Println(sell(20), sell(50), sell(35))
	values, err := c.GetMulti(ctx, "sales", "income", "best sale", "worst sale")
	for _, value := range values {
		fmt.Println(string(value.Bytes))
	}
	fmt.Println(err)
	// Output:
	// <nil> <nil> <nil>
	// 3
	// 105
	// 50
	// 20
	// <nil>
}

// A transfer checks the balance without reading it, so concurrent transfers do not wait for each other.
func ExampleTxn_AddBounded() {
	ctx, c, end := exampleCluster()
	defer end()
	transfer := func(from, to string, amount int64) error {
		return c.Update(ctx, func(tx *clerk.Txn) error {
			return errors.Join(tx.AddBounded(from, -amount, 0, math.MaxInt64), tx.Add(to, amount))
		})
	}
	fmt.Println(c.Add(ctx, "alice", 100), transfer("alice", "bob", 70))
	if bounds, ok := errors.AsType[*clerk.BoundsError](transfer("alice", "bob", 70)); ok {
		fmt.Println(bounds.OID, "lacks", -bounds.Sum)
	}
	value, err := c.Get(ctx, "bob")
	fmt.Println(string(value), err)
	// Output:
	// <nil> <nil>
	// alice lacks 40
	// 70 <nil>
}

// A quota allows two requests an hour. The first request opens the window, and the key expires when it closes.
func ExampleTxn_AddBounded_quota() {
	ctx, c, end := exampleCluster()
	defer end()
	admit := func(key string, limit int64) error {
		return c.Update(ctx, func(tx *clerk.Txn) error {
			return errors.Join(tx.SetIfAbsentFor(key, []byte("0"), time.Hour), tx.AddBounded(key, 1, 0, limit))
		})
	}
	for range 3 {
		fmt.Println(admit("quota/alice", 2))
	}
	// Output:
	// <nil>
	// <nil>
	// clerk: out of bounds: "quota/alice" would become 3, outside the range 0 to 2
}

// Append maintains a short log under one key, in serial order.
func ExampleClerk_Append() {
	ctx, c, end := exampleCluster()
	defer end()
	fmt.Println(c.Append(ctx, "log", []byte("opened. ")), c.Append(ctx, "log", []byte("closed.")))
	value, err := c.Get(ctx, "log")
	fmt.Println(string(value), err)
	// Output:
	// <nil> <nil>
	// opened. closed. <nil>
}

// The first writer sets the value. Later writers succeed without changing it.
func ExampleTxn_SetIfAbsent() {
	ctx, c, end := exampleCluster()
	defer end()
	for _, colour := range []string{"red", "blue"} {
		err := c.Update(ctx, func(tx *clerk.Txn) error { return tx.SetIfAbsent("colour", []byte(colour)) })
		value, _ := c.Get(ctx, "colour")
		fmt.Println(string(value), err)
	}
	// Output:
	// red <nil>
	// red <nil>
}

// A session expires automatically.
func ExampleClerk_PutFor() {
	ctx, c, end := exampleCluster()
	defer end()
	fmt.Println(c.PutFor(ctx, "session/7", []byte("alice"), 50*time.Millisecond))
	time.Sleep(60 * time.Millisecond)
	_, err := c.Get(ctx, "session/7")
	fmt.Println(errors.Is(err, clerk.ErrNotFound))
	// Output:
	// <nil>
	// true
}

// A rate limit of three requests per user and minute. The count restarts when its key expires.
func ExampleTxn_SetIfAbsentFor() {
	ctx, c, end := exampleCluster()
	defer end()
	allowed := func(user string) (bool, error) {
		return clerk.Do(ctx, c, func(tx *clerk.Txn) (bool, error) {
			if err := errors.Join(tx.SetIfAbsentFor("requests/"+user, []byte("0"), time.Minute), tx.Add("requests/"+user, 1)); err != nil {
				return false, err
			}
			count, err := tx.Get(ctx, "requests/"+user)
			return len(count) == 1 && count[0] <= '3', err
		})
	}
	for range 4 {
		fmt.Println(allowed("alice"))
	}
	// Output:
	// true <nil>
	// true <nil>
	// true <nil>
	// false <nil>
}

// A lease has one owner at a time and expires after ten seconds. The owner's writes are conditional on the lease, so
// none commits after it has expired.
func ExampleTxn_Expect() {
	ctx, c, end := exampleCluster()
	defer end()
	take := func(owner string) error {
		return c.Update(ctx, func(tx *clerk.Txn) error {
			return errors.Join(tx.Expect("lease", nil), tx.PutFor("lease", []byte(owner), 10*time.Second))
		})
	}
	work := func(owner string) error {
		return c.Update(ctx, func(tx *clerk.Txn) error {
			return errors.Join(tx.Expect("lease", []byte(owner)), tx.Append("done by", []byte(owner)))
		})
	}
	fmt.Println(take("alice"), work("alice"))
	err := take("bob")
	var taken *clerk.ConditionError
	if errors.As(err, &taken) {
		fmt.Printf("it belongs to %s\n", taken.Found.Bytes)
	}
	// Output:
	// <nil> <nil>
	// it belongs to alice
}

// CompareAndSet writes only if the value is unchanged.
func ExampleClerk_CompareAndSet() {
	ctx, c, end := exampleCluster()
	defer end()
	fmt.Println(c.CompareAndSet(ctx, "title", nil, []byte("A draft"))) // the key must not exist yet
	fmt.Println(c.CompareAndSet(ctx, "title", []byte("A draft"), []byte("The end")))
	fmt.Println(c.CompareAndSet(ctx, "title", []byte("A draft"), []byte("Another end")))
	// Output:
	// <nil>
	// <nil>
	// clerk: condition failed: "title" is "The end"
}

// A user and all related keys are deleted atomically.
func ExampleTxn_DeleteRange() {
	ctx, c, end := exampleCluster()
	defer end()
	for _, oid := range []string{"user/alice", "photo/alice/1", "photo/alice/2", "photo/bob/1"} {
		if err := c.Put(ctx, oid, nil); err != nil {
			fmt.Println(err)
		}
	}
	photos, err := clerk.Do(ctx, c, func(tx *clerk.Txn) (int, error) {
		if err := tx.Delete("user/alice"); err != nil {
			return 0, err
		}
		return tx.DeleteRange(ctx, clerk.Prefix("photo/alice/"))
	})
	fmt.Println(photos, err)
	// Output: 2 <nil>
}

// Clerk.DeleteRange deletes a range of any size.
func ExampleClerk_DeleteRange() {
	ctx, c, end := exampleCluster()
	defer end()
	fmt.Println(c.Put(ctx, "cache/1", nil), c.Put(ctx, "cache/2", nil))
	fmt.Println(c.DeleteRange(ctx, clerk.Prefix("cache/")))
	// Output:
	// <nil> <nil>
	// 2 <nil>
}

// An order records the number of visitors, which changes constantly and need not be exact. Reading it from a snapshot
// avoids conflicts with new visitors.
func ExampleTxn_Snapshot() {
	ctx, c, end := exampleCluster()
	defer end()
	fmt.Println(c.Add(ctx, "visitors", 12))
	err := c.Update(ctx, func(tx *clerk.Txn) error {
		now, err := tx.Snapshot(ctx)
		if err != nil {
			return err
		}
		visitors, err := now.Get(ctx, "visitors")
		return errors.Join(err, tx.Put("order/7", fmt.Appendf(nil, "two of them, with %s visitors", visitors)))
	})
	order, _ := c.Get(ctx, "order/7")
	fmt.Println(string(order), err)
	// Output:
	// <nil>
	// two of them, with 12 visitors <nil>
}
