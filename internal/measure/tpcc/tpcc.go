// Package tpcc is a workload for package bench that is derived from TPC-C. Its results are not comparable to published
// TPC-C results: it has no terminals, think times or deferred deliveries, and a row is a few integers padded to the
// size of the full row.
//
// Options.Warehouses is the number of warehouses, and Options.Keys the number of items. A district has 3 customers for
// every 100 items, so the default of 100,000 is the full size. The callers are assigned to the warehouses in turn.
package tpcc

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
)

// Kind is the workload's name in bench.Options.
const Kind bench.Kind = "tpcc"

const (
	districts     = 10 // of a warehouse
	fullItems     = 100_000
	fullCustomers = 3000 // of a district
	fullLastNames = 1000

	itemsMin      = 100
	warehousesMax = 10_000
)

// database describes the tables. Warehouses, districts, customers, orders and items are numbered from 1, and called w,
// d, c, o and i.
type database struct {
	prefix                                  string
	seed                                    uint64
	warehouses, items, customers, lastNames int
	callers                                 int // of all clients
}

// New returns the workload. Use it as bench.Options.Workload.
func New(options bench.Options) (bench.Workload, error) {
	if options.Warehouses < 1 || options.Warehouses > warehousesMax {
		return nil, fmt.Errorf("tpcc needs 1 to %d warehouses, not %d", warehousesMax, options.Warehouses)
	}
	if options.Keys < itemsMin || options.Keys > fullItems {
		return nil, fmt.Errorf("tpcc needs %d to %d items (keys), not %d", itemsMin, fullItems, options.Keys)
	}
	if options.Concurrency.UsesLocks() {
		return nil, fmt.Errorf("tpcc scans in Payment and Delivery, and %s has no range locks", options.Concurrency)
	}
	return &database{
		prefix: options.Prefix, seed: options.Seed, warehouses: options.Warehouses, items: options.Keys,
		customers: options.Keys * fullCustomers / fullItems, lastNames: options.Keys * fullLastNames / fullItems,
		callers: max(options.Callers, 1) * max(options.Clients, 1),
	}, nil
}

// home returns the warehouse of a caller's next transaction. With fewer callers than warehouses, each has several.
func (db *database) home(caller int, random *rand.Rand) int {
	if others := (db.warehouses - 1 - caller) / db.callers; others > 0 {
		caller += db.callers * random.IntN(others+1)
	}
	return caller%db.warehouses + 1
}

// Next implements bench.Workload.
func (db *database) Next(caller int, random *rand.Rand) bench.Operation {
	g, w := generator{db, random}, db.home(caller, random)
	switch share := random.IntN(100); {
	case share < 45:
		return update("NewOrder", 1, g.newOrder(w))
	case share < 88:
		return update("Payment", 0, g.payment(w))
	case share < 92:
		return update("Delivery", 0, g.delivery(w))
	case share < 96:
		return bench.Operation{Name: "OrderStatus", View: g.orderStatus(w)}
	default:
		return bench.Operation{Name: "StockLevel", View: g.stockLevel(w)}
	}
}

type (
	updateFunc = func(context.Context, *clerk.Txn) error
	viewFunc   = func(context.Context, *clerk.Snapshot) error
)

// update returns an operation whose tally is the number of orders that it enters.
func update(name string, orders int64, run updateFunc) bench.Operation {
	return bench.Operation{Name: name, Update: func(ctx context.Context, tx *clerk.Txn) (int64, error) {
		return orders, run(ctx, tx)
	}}
}

// generator draws the initial data and the input of transactions.
type generator struct {
	*database
	random *rand.Rand
}

func (g generator) uniform(least, most int) int { return least + g.random.IntN(most-least+1) }

func (g generator) chance(percent int) bool { return g.random.IntN(100) < percent }

// skewed is TPC-C's NURand from 1 to n. The mask is that for a table of full size, and shrinks with the table to keep
// a similar skew. shift selects the hot values.
func (g generator) skewed(mask, full, n, shift int) int {
	for ; full >= 2*n; full /= 2 {
		mask /= 2
	}
	return ((g.uniform(0, mask)|g.uniform(1, n))+shift)%n + 1
}

// The shifts differ, so that the most common last names are not the ones that are looked up most often.
const (
	loadShift = 7
	runShift  = 90
)

func (g generator) item() int     { return g.skewed(8191, fullItems, g.items, runShift) }
func (g generator) customer() int { return g.skewed(1023, fullCustomers, g.customers, runShift) }

func (g generator) lastName(shift int) int { return g.skewed(255, fullLastNames, g.lastNames, shift) }

// warehouse returns another warehouse in this percentage of the calls, if there is one, and otherwise home.
func (g generator) warehouse(home, remotePercent int) int {
	if g.warehouses == 1 || !g.chance(remotePercent) {
		return home
	}
	return (home+g.random.IntN(g.warehouses-1))%g.warehouses + 1
}
