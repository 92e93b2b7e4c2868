package lease_test

import (
	"errors"
	"fmt"
	"log"

	"example.com/released/recipes/internal/example"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/recipes/lease"
)

// Only the holder of the lease can write the report. A former holder cannot, even if it does not know that its term has
// ended.
func Example() {
	ctx, c, end := example.Cluster()
	defer end()
	nightly, err := lease.New(c, "nightly", lease.Options{Owner: "host-7"})
	if err != nil {
		log.Fatal(err)
	}
	term, err := nightly.Acquire(ctx)
	if err != nil {
		log.Fatal(err)
	}
	write := func(tx *clerk.Txn) error { return errors.Join(term.Guard(tx), tx.Put("report", []byte("all is well"))) }
	fmt.Println(c.Update(term.Context(), write))
	fmt.Println(term.Release(ctx))
	fmt.Println(errors.Is(c.Update(ctx, write), clerk.ErrCondition))
	// Output:
	// <nil>
	// <nil>
	// true
}

// TryAcquire does not wait, and Owner reports the holder. The token increases with each term, and can fence writes to
// other systems.
func ExampleLease_TryAcquire() {
	ctx, c, end := example.Cluster()
	defer end()
	var terms []*lease.Term
	for _, owner := range []string{"host-7", "host-8"} {
		nightly, err := lease.New(c, "nightly", lease.Options{Owner: owner})
		if err != nil {
			log.Fatal(err)
		}
		term, err := nightly.TryAcquire(ctx)
		if errors.Is(err, lease.ErrHeld) {
			holder, err := nightly.Owner(ctx)
			fmt.Println(owner, "leaves it to", holder, err)
			continue
		}
		terms = append(terms, term)
	}
	fmt.Println(len(terms), terms[0].Token() > 0, terms[0].Release(ctx))
	// Output:
	// host-8 leaves it to host-7 <nil>
	// 1 true <nil>
}

func ExampleLease_Observe() {
	ctx, c, end := example.Cluster()
	defer end()
	nightly, err := lease.New(c, "nightly", lease.Options{Owner: "host-7"})
	if err != nil {
		log.Fatal(err)
	}
	for owner, err := range nightly.Observe(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		if owner != "" {
			fmt.Println(owner, "has it")
			break
		}
		fmt.Println("it is free")
		term, err := nightly.Acquire(ctx)
		if err != nil {
			log.Fatal(err)
		}
		defer func() { _ = term.Release(ctx) }() // if this fails, the lease expires
	}
	// Output:
	// it is free
	// host-7 has it
}
