package cluster_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/viewline/viewline/cluster"
)

// A store keeps its data from one Open to the next.
func ExampleOpen() {
	ctx := context.Background()
	directory, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(directory)

	store, err := cluster.Open(ctx, directory, cluster.OpenOptions{})
	if err != nil {
		log.Fatal(err)
	}
	if err := store.Clerk().Put(ctx, "greeting", []byte("hello")); err != nil {
		log.Fatal(err)
	}
	store.Close()

	if store, err = cluster.Open(ctx, directory, cluster.OpenOptions{}); err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	value, err := store.Clerk().Get(ctx, "greeting")
	fmt.Println(string(value), err)
	// Output: hello <nil>
}
