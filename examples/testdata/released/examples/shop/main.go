// Shop sells concert tickets from a typed table in an embedded store. Buyers compete for the cheapest seats, and a
// watch reports each sale.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/table"
)

// Ticket is a seat at an event.
type Ticket struct {
	Event string
	Seat  int
	Price int
	Buyer *string // nil until it is sold
	Sold  bool
}

var errSoldOut = errors.New("sold out")

type shop struct {
	clerk   *clerk.Clerk
	tickets *table.Table[Ticket]
}

func openShop(ctx context.Context, c *clerk.Clerk) (*shop, error) {
	tickets, err := table.Open[Ticket](ctx, c, table.Definition{
		Name: "tickets",
		Key:  []string{"Event", "Seat"},
		Indexes: []table.Index{
			{Name: "price", Fields: []string{"Event", "Sold", "Price"}},
			{Name: "buyer", Fields: []string{"Buyer", "Event"}, Unique: true}, // one ticket per buyer and event
		},
	})
	return &shop{c, tickets}, err
}

// offer adds a seat for each price.
func (s *shop) offer(ctx context.Context, event string, prices ...int) error {
	return s.clerk.Update(ctx, func(tx *clerk.Txn) error {
		for i, price := range prices {
			if err := s.tickets.Insert(ctx, tx, Ticket{Event: event, Seat: i + 1, Price: price}); err != nil {
				return err
			}
		}
		return nil
	})
}

// buy sells the cheapest free seat. It returns table.ErrDuplicate if the buyer already has one.
func (s *shop) buy(ctx context.Context, event, buyer string) error {
	return s.clerk.Update(ctx, func(tx *clerk.Txn) error {
		free, err := s.tickets.List(ctx, tx, table.Query{Index: "price", Prefix: []any{event, false}, Limit: 1})
		if err != nil {
			return err
		}
		if len(free) == 0 {
			return errSoldOut
		}
		free[0].Sold, free[0].Buyer = true, &buyer
		return s.tickets.Put(ctx, tx, free[0])
	})
}

// sell lets all buyers buy at once, and prints the sales in their serial order.
func (s *shop) sell(ctx context.Context, event string, buyers ...string) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	sales := s.tickets.Watch(ctx, 0, clerk.WatchOptions{}, event)
	var purchases sync.WaitGroup
	defer purchases.Wait()
	for _, buyer := range buyers {
		purchases.Go(func() {
			if err := s.buy(ctx, event, buyer); err != nil {
				fail(err)
			}
		})
	}
	sold := 0
	for sale, err := range sales {
		if err != nil {
			return err
		}
		fmt.Println("sold seat", sale.Row.Seat, "for", sale.Row.Price)
		sold++
		if sold == len(buyers) {
			break
		}
	}
	return nil
}

func run() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	directory, err := os.MkdirTemp("", "shop")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(directory) }()
	store, err := cluster.Open(ctx, directory, cluster.OpenOptions{})
	if err != nil {
		return err
	}
	defer func() { _ = store.Close() }()
	s, err := openShop(ctx, store.Clerk())
	if err != nil {
		return err
	}
	if err := s.offer(ctx, "gig", 80, 25, 60, 40); err != nil {
		return err
	}
	if err := s.sell(ctx, "gig", "alice", "bob", "carol"); err != nil {
		return err
	}
	if err := s.buy(ctx, "gig", "alice"); !errors.Is(err, table.ErrDuplicate) {
		return err
	}
	fmt.Println("alice already has a ticket")
	return nil
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
