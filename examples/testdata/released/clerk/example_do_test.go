package clerk_test

import (
	"errors"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// Do returns what the function returned in the run that committed: here, a number that no other call gets.
func ExampleDo() {
	ctx, c, end := exampleCluster()
	defer end()
	next := func(tx *clerk.Txn) (int, error) {
		value, err := tx.Get(ctx, "last ticket")
		if err != nil && !errors.Is(err, clerk.ErrNotFound) {
			return 0, err
		}
		last, _ := strconv.Atoi(string(value)) // an absent key counts as 0
		return last + 1, tx.Put("last ticket", []byte(strconv.Itoa(last+1)))
	}
	fmt.Println(clerk.Do(ctx, c, next))
	fmt.Println(clerk.Do(ctx, c, next))
	last, err := clerk.DoView(ctx, c, func(s *clerk.Snapshot) (string, error) {
		value, err := s.Get(ctx, "last ticket")
		return string(value), err
	})
	fmt.Println(last, err)
	// Output:
	// 1 <nil>
	// 2 <nil>
	// 2 <nil>
}

// Every order reads the price, so the transaction that changes it announces its write.
func ExampleTxn_GetForUpdate() {
	ctx, c, end := exampleCluster()
	defer end()
	raise := func(tx *clerk.Txn) (int, error) {
		value, err := tx.GetForUpdate(ctx, "price")
		if err != nil && !errors.Is(err, clerk.ErrNotFound) {
			return 0, err
		}
		price, _ := strconv.Atoi(string(value)) // an absent key counts as 0
		return price + 5, tx.Put("price", []byte(strconv.Itoa(price+5)))
	}
	fmt.Println(clerk.Do(ctx, c, raise))
	fmt.Println(clerk.Do(ctx, c, raise))
	// Output:
	// 5 <nil>
	// 10 <nil>
}

// The transaction itself may be the result. Its timestamp shows which of two commits was first.
func ExampleTxn_Timestamp() {
	ctx, c, end := exampleCluster()
	defer end()
	write := func(tx *clerk.Txn) (*clerk.Txn, error) { return tx, tx.Put("greeting", []byte("hello")) }
	first, err := clerk.Do(ctx, c, write)
	if err != nil {
		fmt.Println(err)
		return
	}
	second, err := clerk.Do(ctx, c, write)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(first.Timestamp() < second.Timestamp())
	// Output: true
}

// ViewAgo reads slightly stale data from the nearest replicas.
func ExampleClerk_ViewAgo() {
	ctx, c, end := exampleCluster()
	defer end()
	if err := c.Put(ctx, "headline", []byte("hello")); err != nil {
		fmt.Println(err)
		return
	}
	time.Sleep(100 * time.Millisecond)
	err := c.ViewAgo(ctx, 50*time.Millisecond, func(s *clerk.Snapshot) error {
		headline, err := s.Get(ctx, "headline")
		fmt.Println(string(headline))
		return err
	})
	if err != nil {
		fmt.Println(err)
	}
	// Output: hello
}

// ViewAt reads the state as of a transaction's commit.
func ExampleClerk_ViewAt() {
	ctx, c, end := exampleCluster()
	defer end()
	write := func(value string) (*clerk.Txn, error) {
		return clerk.Do(ctx, c, func(tx *clerk.Txn) (*clerk.Txn, error) { return tx, tx.Put("stock", []byte(value)) })
	}
	first, err := write("12")
	if err != nil {
		fmt.Println(err)
		return
	}
	if _, err := write("11"); err != nil {
		fmt.Println(err)
		return
	}
	err = c.ViewAt(ctx, first.Timestamp(), func(s *clerk.Snapshot) error {
		stock, err := s.Get(ctx, "stock")
		fmt.Println(string(stock))
		return err
	})
	if err != nil {
		fmt.Println(err)
	}
	// Output: 12
}

// ExampleClerk_Watch scans a range and then watches it, without a gap between the two.
func ExampleClerk_Watch() {
	ctx, c, end := exampleCluster()
	defer end()
	if err := c.Put(ctx, "job/1", []byte("new")); err != nil {
		log.Fatal(err)
	}
	var after txn.Timestamp
	err := c.View(ctx, func(s *clerk.Snapshot) error {
		after = s.Timestamp()
		for object, err := range s.Scan(ctx, clerk.Prefix("job/"), clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			fmt.Printf("there is %s: %s\n", object.OID, object.Value)
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(c.Put(ctx, "job/2", []byte("new")), c.Delete(ctx, "job/1")); err != nil {
		log.Fatal(err)
	}
	for event, err := range c.Watch(ctx, after, clerk.WatchOptions{}, clerk.Prefix("job/")) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(event.OID, "changed, present:", event.Present)
		if !event.Present {
			break // a real program would continue, and save event.Mark for its next start
		}
	}
	// Output:
	// there is job/1: new
	// job/2 changed, present: true
	// job/1 changed, present: false
}
