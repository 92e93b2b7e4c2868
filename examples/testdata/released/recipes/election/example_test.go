package election_test

import (
	"fmt"
	"log"

	"example.com/released/recipes/internal/example"
	"github.com/viewline/viewline/recipes/election"
	"github.com/viewline/viewline/recipes/lease"
)

func Example() {
	ctx, c, end := example.Cluster()
	defer end()
	e, err := election.New(c, "scheduler", lease.Options{Owner: "host-7:8080"})
	if err != nil {
		log.Fatal(err)
	}
	term, err := e.Campaign(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(e.Leader(ctx))
	if err := term.Release(ctx); err != nil { // resigns
		log.Fatal(err)
	}
	fmt.Println(e.Leader(ctx))
	// Output:
	// host-7:8080 <nil>
	//  lease: not held
}

// Observe yields the current leader, and then every change.
func ExampleElection_Observe() {
	ctx, c, end := example.Cluster()
	defer end()
	e, err := election.New(c, "scheduler", lease.Options{Owner: "host-7:8080"})
	if err != nil {
		log.Fatal(err)
	}
	term, err := e.Campaign(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = term.Release(ctx) }() // if this fails, the lease expires
	for leader, err := range e.Observe(ctx) {
		fmt.Println(leader, err)
		break
	}
	// Output: host-7:8080 <nil>
}
