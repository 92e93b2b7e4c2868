// Command writers makes a key hot, for the console's tests and its screenshot: 32 writers each hold it for 100 ms at a
// time, until standard input ends. Its arguments are the address of a coordinator, and the key as text.
package main

import (
	"context"
	"errors"
	"io"
	"log"
	"os"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/text/keytext"
)

func main() {
	key, err := keytext.Parse(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	client, err := clerk.Dial(ctx, clerk.Options{Coordinators: os.Args[1:2]})
	if err != nil {
		log.Fatal(err)
	}
	update := func(tx *clerk.Txn) error {
		if _, err := tx.GetForUpdate(ctx, key); err != nil && !errors.Is(err, clerk.ErrNotFound) {
			return err
		}
		time.Sleep(100 * time.Millisecond)
		return tx.Put(key, []byte(time.Now().String()))
	}
	for range 32 {
		go func() {
			for {
				if err := client.Update(ctx, update); err != nil {
					log.Print(err)
				}
			}
		}()
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
}
