// Command visits counts its own runs in an embedded store.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	store, err := cluster.Open(ctx, "visits-data", cluster.OpenOptions{}) // creates the directory, or reopens it
	if err != nil {
		log.Fatal(err)
	}
	var visits int
	err = store.Clerk().Update(ctx, func(tx *clerk.Txn) error { // retried after a conflict
		value, err := tx.Get(ctx, "visits")
		if err != nil && !errors.Is(err, clerk.ErrNotFound) {
			return err
		}
		visits, _ = strconv.Atoi(string(value)) // 0 at first
		visits++
		return errors.Join(tx.Put("visits", []byte(strconv.Itoa(visits))), tx.Put("visitor", []byte(os.Getenv("USER"))))
	})
	fmt.Println(visits, errors.Join(err, store.Close()))
}
