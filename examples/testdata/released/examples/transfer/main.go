// Command transfer moves money between two keys of an embedded store. It is the program in README.md.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	store, err := cluster.Open(ctx, "bank-data", cluster.OpenOptions{}) // creates the directory, or reopens it
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()

	var balances [2]int
	err = store.Clerk().Update(ctx, func(tx *clerk.Txn) error { // runs again after a conflict
		values, err := tx.GetMulti(ctx, "alice", "bob")
		if err != nil {
			return err
		}
		for i, value := range values {
			balances[i], err = strconv.Atoi(cmp.Or(string(value.Bytes), "100")) // a new account has 100
			if err != nil {
				return err
			}
		}
		if balances[0] < 30 {
			return errors.New("insufficient funds")
		}
		balances[0] -= 30
		balances[1] += 30
		return errors.Join(
			tx.Put("alice", []byte(strconv.Itoa(balances[0]))),
			tx.Put("bob", []byte(strconv.Itoa(balances[1]))),
		)
	})
	if errors.Is(err, clerk.ErrOutcomeUnknown) {
		return fmt.Errorf("the transfer may have committed: %w", err)
	}
	if err != nil {
		return err
	}
	_, err = fmt.Println("alice", balances[0], "bob", balances[1])
	return err
}
