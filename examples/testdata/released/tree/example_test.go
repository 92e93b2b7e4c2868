package tree_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/tree"
)

// Workers register as ephemeral, sequential nodes, and a watch follows the membership.
func Example() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	directory, err := os.MkdirTemp("", "viewline-example-")
	check(err)
	defer os.RemoveAll(directory)
	store, err := cluster.Open(ctx, directory, cluster.OpenOptions{})
	check(err)
	defer store.Close()

	t, err := tree.New(store.Clerk(), "services")
	check(err)
	_, err = t.Create(ctx, "/workers", nil)
	check(err)
	events := t.Watch(ctx, "/workers", tree.WatchOptions{Children: true})

	session, err := t.OpenSession(ctx, time.Minute) // a real worker also runs session.KeepAlive
	check(err)
	_, err = t.CreateWith(ctx, "/workers/w-", []byte("10.0.0.1"), tree.CreateOptions{Sequential: true, Session: session.ID()})
	check(err)
	fmt.Println(errors.Is(t.Remove(ctx, "/workers"), tree.ErrHasChildren))
	check(session.Close(ctx))

	for event, err := range events {
		check(err)
		fmt.Printf("%s %s %q\n", event.Kind, event.Path, event.Value)
		if event.Kind == tree.Removed {
			break
		}
	}
	// Output:
	// true
	// created /workers/w-0000000000000001 "10.0.0.1"
	// removed /workers/w-0000000000000001 ""
}
