package tpcc

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
)

// Each transaction draws its input before it returns its function, so that a retry has the same input.

// orderedItem is one line in the input of NewOrder.
type orderedItem struct{ item, supplier, quantity int }

func (g generator) orderedItems(w int) (items []orderedItem) {
	for count := g.uniform(5, 15); len(items) < count; {
		next := orderedItem{item: g.item(), supplier: g.warehouse(w, 1), quantity: g.uniform(1, 10)}
		if !slices.ContainsFunc(items, func(other orderedItem) bool { return other.item == next.item }) {
			items = append(items, next)
		}
	}
	return items
}

// takeFrom returns the stock after an order of warehouse w. Low stock is replenished.
func (ordered orderedItem) takeFrom(stock row, w int) row {
	stock[stockQuantity] -= ordered.quantity
	if stock[stockQuantity] < 10 {
		stock[stockQuantity] += 91
	}
	stock[stockSold] += ordered.quantity
	stock[stockOrders]++
	if ordered.supplier != w {
		stock[stockRemoteOrders]++
	}
	return stock
}

// newOrder enters an order. One in a hundred has an unknown item, and rolls back.
func (g generator) newOrder(w int) updateFunc {
	d, c, items, invalid := g.uniform(1, districts), g.customer(), g.orderedItems(w), g.chance(1)
	written := []string{g.key(w, districtTable, d)}
	readOnly := []string{g.key(w, warehouseTable), g.key(w, customerTable, d, c)} // for the tax and the discount
	for _, ordered := range items {
		written = append(written, g.key(ordered.supplier, stockTable, ordered.item))
		readOnly = append(readOnly, g.key(w, itemTable, ordered.item))
	}
	if invalid {
		readOnly[len(readOnly)-1] = g.key(w, itemTable, g.items+1)
	}
	return func(ctx context.Context, tx *clerk.Txn) error {
		// Wait for the district first: the warehouse's row would become stale in the meantime.
		rows, err := read(ctx, tx.GetMultiForUpdate, written...)
		if err != nil {
			return err
		}
		district, stocks := rows[0], rows[1:]
		if rows, err = read(ctx, tx.GetMulti, readOnly...); invalid && errors.Is(err, errMissing) {
			return bench.ErrRollback
		} else if err != nil {
			return err
		}
		o, catalog := district[nextOrder], rows[2:]
		district[nextOrder]++
		write(tx, written[0], districtTable, district)
		write(tx, g.key(w, orderTable, d, o), orderTable, row{orderCustomer: c, orderLines: len(items)})
		write(tx, g.key(w, ordersByCustomer, d, c, o), ordersByCustomer, row{})
		write(tx, g.key(w, newOrderTable, d, o), newOrderTable, row{})
		for n, ordered := range items {
			line := row{lineItem: ordered.item, lineAmount: ordered.quantity * catalog[n][itemPrice]}
			write(tx, g.key(w, lineTable, d, o, n+1), lineTable, line)
			write(tx, written[1+n], stockTable, ordered.takeFrom(stocks[n], w))
		}
		return nil
	}
}

// customerLookup selects a customer by number or, in 60 % of the calls, the middle one of those with a last name.
func (g generator) customerLookup(w, d int) func(context.Context, scanner) (int, error) {
	c, name, byName := g.customer(), g.lastName(runShift), g.chance(60)
	return func(ctx context.Context, from scanner) (int, error) {
		if !byName {
			return c, nil
		}
		found, err := g.idsOf(from.Scan(ctx, g.under(w, customersByName, d, name), clerk.ScanOptions{}), 3)
		if len(found) == 0 {
			return 0, cmp.Or(err, errMissing)
		}
		return found[(len(found)-1)/2], nil
	}
}

// payment books a payment, in 15 % of the calls from a customer of another warehouse.
func (g generator) payment(w int) updateFunc {
	d, amount := g.uniform(1, districts), g.uniform(100, 500_000)
	customerW, customerD := g.warehouse(w, 15), d
	if customerW != w {
		customerD = g.uniform(1, districts)
	}
	lookUp := g.customerLookup(customerW, customerD)
	return func(ctx context.Context, tx *clerk.Txn) error {
		c, err := lookUp(ctx, tx)
		if err != nil {
			return err
		}
		written := []string{
			g.key(w, warehouseTable), g.key(w, districtTable, d), g.key(customerW, customerTable, customerD, c),
		}
		rows, err := read(ctx, tx.GetMultiForUpdate, written...)
		if err != nil {
			return err
		}
		warehouse, district, customer := rows[0], rows[1], rows[2]
		warehouse[yearToDate] += amount
		district[yearToDate] += amount
		customer[customerBalance] -= amount
		customer[customerPaid] += amount
		customer[customerPayments]++
		write(tx, written[0], warehouseTable, warehouse)
		write(tx, written[1], districtTable, district)
		write(tx, written[2], customerTable, customer)
		entry := g.key(w, historyTable, d, customerW, customerD, c, customer[customerPayments])
		write(tx, entry, historyTable, row{historyAmount: amount})
		return nil
	}
}

// delivery delivers the oldest new order of each district that has one.
func (g generator) delivery(w int) updateFunc {
	carrier := g.uniform(1, 10)
	return func(ctx context.Context, tx *clerk.Txn) error {
		var oldest [][2]int // d and o
		var orderKeys, billed []string
		for d := 1; d <= districts; d++ {
			found, err := g.idsOf(tx.Scan(ctx, g.under(w, newOrderTable, d), clerk.ScanOptions{Limit: 1}), 1)
			if err != nil {
				return err
			}
			for _, o := range found {
				oldest, orderKeys = append(oldest, [2]int{d, o}), append(orderKeys, g.key(w, orderTable, d, o))
			}
		}
		orders, err := read(ctx, tx.GetMultiForUpdate, orderKeys...)
		if err != nil {
			return err
		}
		for n, order := range orders {
			d, o := oldest[n][0], oldest[n][1]
			if err := tx.Delete(g.key(w, newOrderTable, d, o)); err != nil {
				return err
			}
			order[orderCarrier] = carrier
			write(tx, orderKeys[n], orderTable, order)
			billed = append(billed, g.key(w, customerTable, d, order[orderCustomer]))
			billed = append(billed, g.lineKeys(w, d, o, order)...)
		}
		return bill(ctx, tx, orders, billed)
	}
}

func (db *database) lineKeys(w, d, o int, order row) (lines []string) {
	for number := 1; number <= order[orderLines]; number++ {
		lines = append(lines, db.key(w, lineTable, d, o, number))
	}
	return lines
}

// bill marks the lines of the orders as delivered, and charges the customers. For each order, rowKeys has the customer
// followed by the lines.
func bill(ctx context.Context, tx *clerk.Txn, orders []row, rowKeys []string) error {
	rows, err := read(ctx, tx.GetMultiForUpdate, rowKeys...)
	if err != nil {
		return err
	}
	for _, order := range orders {
		customer, end := rows[0], 1+order[orderLines]
		for n, line := range rows[1:end] {
			customer[customerBalance] += line[lineAmount]
			line[lineDelivered] = 1
			write(tx, rowKeys[1+n], lineTable, line)
		}
		customer[deliveries]++
		write(tx, rowKeys[0], customerTable, customer)
		rows, rowKeys = rows[end:], rowKeys[end:]
	}
	return nil
}

// orderStatus reads a customer's newest order.
func (g generator) orderStatus(w int) viewFunc {
	d := g.uniform(1, districts)
	lookUp := g.customerLookup(w, d)
	return func(ctx context.Context, s *clerk.Snapshot) error {
		c, err := lookUp(ctx, s)
		if err != nil {
			return err
		}
		newest := clerk.ScanOptions{Reverse: true, Limit: 1}
		found, err := g.idsOf(s.Scan(ctx, g.under(w, ordersByCustomer, d, c), newest), 2)
		if len(found) == 0 {
			return cmp.Or(err, errMissing)
		}
		rows, err := read(ctx, s.GetMulti, g.key(w, orderTable, d, found[0]), g.key(w, customerTable, d, c))
		if err == nil {
			_, err = read(ctx, s.GetMulti, g.lineKeys(w, d, found[0], rows[0])...)
		}
		return err
	}
}

// stockLevel reads the stock of the items in a district's last 20 orders.
func (g generator) stockLevel(w int) viewFunc {
	d := g.uniform(1, districts)
	return func(ctx context.Context, s *clerk.Snapshot) error {
		rows, err := read(ctx, s.GetMulti, g.key(w, districtTable, d))
		if err != nil {
			return err
		}
		next := rows[0][nextOrder]
		recent := clerk.Range{From: g.key(w, lineTable, d, next-20), To: g.key(w, lineTable, d, next)}
		var stocks []string
		for line, err := range s.Scan(ctx, recent, clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			stocks = append(stocks, g.key(w, stockTable, decode(line.Value)[lineItem]))
		}
		_, err = read(ctx, s.GetMulti, stocks...)
		return err
	}
}
