package table_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/table"
)

func ExampleTable_SkipUndecodable() {
	type Ticket struct{ Seat, Price int }
	type NewTicket struct {
		Seat  int
		Price float64
	}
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
	c, definition := store.Clerk(), table.Definition{Name: "tickets", Key: []string{"Seat"}}

	newTickets, err := table.Open[NewTicket](ctx, c, definition)
	check(err)
	check(c.Update(ctx, func(tx *clerk.Txn) error {
		return newTickets.PutMulti(ctx, tx, NewTicket{Seat: 1, Price: 9.5}, NewTicket{Seat: 2, Price: 20})
	}))

	tickets, err := table.Open[Ticket](ctx, c, definition)
	check(err)
	readable := tickets.SkipUndecodable(func(key Ticket, err error) {
		fmt.Println("skipped seat", key.Seat)
	})
	check(c.View(ctx, func(s *clerk.Snapshot) error {
		rows, err := readable.List(ctx, s, table.Query{})
		fmt.Println(rows)
		return err
	}))
	// Output:
	// skipped seat 1
	// [{2 20}]
}

func ExampleTable_Rewrite() {
	type Ticket struct {
		Seat  int
		Price int `json:",omitzero"`
		Cents int `json:",omitzero"`
	}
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
	c := store.Clerk()

	tickets, err := table.Open[Ticket](ctx, c, table.Definition{Name: "tickets", Key: []string{"Seat"}})
	check(err)
	check(c.Update(ctx, func(tx *clerk.Txn) error {
		return tickets.PutMulti(ctx, tx,
			Ticket{Seat: 1, Price: 9}, Ticket{Seat: 2, Price: 20}, Ticket{Seat: 3, Price: 5})
	}))

	count, _, err := tickets.Rewrite(ctx, table.Query{}, func(row Ticket) (Ticket, error) {
		row.Cents = 100 * row.Price
		return row, nil
	})
	check(err)
	fmt.Println("filled", count)

	clearPrice := func(row Ticket) (Ticket, error) {
		row.Price = 0
		return row, nil
	}
	const step = 2
	for rest, count := (table.Query{Limit: step}), step; count == step; {
		count, rest, err = tickets.Rewrite(ctx, rest, clearPrice)
		check(err)
		fmt.Println("cleared", count, "up to", rest.After)
	}

	check(c.View(ctx, func(s *clerk.Snapshot) error {
		rows, err := tickets.List(ctx, s, table.Query{})
		fmt.Println(rows)
		return err
	}))
	// Output:
	// filled 3
	// cleared 2 up to {2 0 0}
	// cleared 1 up to {3 0 0}
	// [{1 0 900} {2 0 2000} {3 0 500}]
}
