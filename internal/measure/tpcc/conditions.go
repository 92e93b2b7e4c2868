package tpcc

import (
	"fmt"
	"iter"
	"maps"
	"slices"
)

// The consistency conditions, in TPC-C's order. Each is an equation for every warehouse, district, order or customer.
const (
	warehouseSum      = iota + 1 // a warehouse's year-to-date amount is that of its districts
	lastOrder                    // a district's next order follows its last order, and its last new order
	noGaps                       // a district's new orders are consecutive
	districtLines                // a district has as many lines as its orders say
	newUntilDelivered            // an order is new exactly if it has no carrier
	linesOfOrder                 // an order has as many lines as it says
	linesDelivered               // a line is delivered exactly if its order has a carrier
	warehouseHistory             // a warehouse's year-to-date amount is that of its history
	districtHistory              // the same for a district
	balanceByHistory             // a customer's balance is the delivered amount minus the history's
	deliveryCount                // the orders that are not new were loaded so, or are counted by their customers
	balanceByPayments            // a customer's balance is the delivered amount minus the amount paid
)

// equation is a condition, followed by the warehouse, the district, and the order or customer as far as they apply.
type equation [4]int

// audit evaluates the conditions in one pass over the rows in key order.
type audit struct {
	*database
	differences map[equation]int // between the two sides; equations that hold are left out
	buyers      map[[2]int]int   // the customers of the current warehouse's orders, by d and o
	numbers     map[[2]int]orderNumbers
}

// orderNumbers describe the orders of a district.
type orderNumbers struct{ next, last, lastNew int }

// Check implements bench.Workload. The tally is the number of orders entered.
func (db *database) Check(data iter.Seq2[string, []byte]) (entered int64, _ error) {
	a := audit{db, map[equation]int{}, map[[2]int]int{}, map[[2]int]orderNumbers{}}
	for key, value := range data {
		parsed, err := db.parse(key)
		if err != nil {
			return 0, err
		}
		a.addPayments(parsed, decode(value))
		a.addOrders(parsed, decode(value))
	}
	for w := 1; w <= db.warehouses; w++ {
		for d := 1; d <= districts; d++ {
			n := a.numbers[[2]int{w, d}]
			if n.last != n.next-1 || n.lastNew != 0 && n.lastNew != n.last {
				a.add(equation{lastOrder, w, d}, 1)
			}
			entered += int64(n.last - db.customers)
		}
	}
	if len(a.differences) == 0 {
		return entered, nil
	}
	failed := slices.Collect(maps.Keys(a.differences))
	first := slices.MinFunc(failed, func(x, y equation) int { return slices.Compare(x[:], y[:]) })
	return 0, fmt.Errorf("tpcc: consistency condition %d fails for %s", first[0], first.subject())
}

func (e equation) subject() string {
	names, text := []string{"warehouse", ", district", ", order"}, ""
	if e[0] == balanceByHistory || e[0] == balanceByPayments {
		names[2] = ", customer"
	}
	for i, id := range e[1:] {
		if id != 0 {
			text += fmt.Sprintf("%s %d", names[i], id)
		}
	}
	return text
}

func (a *audit) add(e equation, amount int) {
	a.differences[e] += amount
	if a.differences[e] == 0 {
		delete(a.differences, e)
	}
}

// addPayments adds a row to the equations about money.
func (a *audit) addPayments(key rowKey, r row) {
	w, d, id := key.warehouse, key.ids[0], key.ids[1]
	switch key.table {
	case warehouseTable:
		a.add(equation{warehouseSum, w}, r[yearToDate])
		a.add(equation{warehouseHistory, w}, r[yearToDate])
	case districtTable:
		a.add(equation{warehouseSum, w}, -r[yearToDate])
		a.add(equation{districtHistory, w, d}, r[yearToDate])
	case customerTable:
		a.add(equation{balanceByHistory, w, d, id}, r[customerBalance])
		a.add(equation{balanceByPayments, w, d, id}, r[customerBalance]+r[customerPaid])
	case historyTable:
		a.add(equation{warehouseHistory, w}, -r[historyAmount])
		a.add(equation{districtHistory, w, d}, -r[historyAmount])
		a.add(equation{balanceByHistory, key.ids[1], key.ids[2], key.ids[3]}, r[historyAmount])
	case orderTable:
		a.buyers[[2]int{d, id}] = r[orderCustomer]
	case lineTable:
		c, delivered := a.buyers[[2]int{d, id}], r[lineAmount]*r[lineDelivered]
		a.add(equation{balanceByHistory, w, d, c}, -delivered)
		a.add(equation{balanceByPayments, w, d, c}, -delivered)
	default:
	}
}

// addOrders adds a row to the equations about orders and their lines.
func (a *audit) addOrders(key rowKey, r row) {
	w, d, o := key.warehouse, key.ids[0], key.ids[1]
	numbers := a.numbers[[2]int{w, d}]
	switch key.table {
	case districtTable:
		numbers.next = r[nextOrder]
		a.add(equation{deliveryCount, w, d}, -a.loadedDeliveries())
	case customerTable:
		a.add(equation{deliveryCount, w, d}, -r[deliveries])
	case orderTable:
		numbers.last = o
		a.add(equation{deliveryCount, w, d}, 1)
		a.add(equation{districtLines, w, d}, r[orderLines])
		a.add(equation{linesOfOrder, w, d, o}, r[orderLines])
		if r[orderCarrier] == 0 {
			a.add(equation{newUntilDelivered, w, d, o}, 1)
		} else {
			a.add(equation{linesDelivered, w, d, o}, r[orderLines])
		}
	case newOrderTable:
		if numbers.lastNew != 0 {
			a.add(equation{noGaps, w, d}, o-numbers.lastNew-1)
		}
		numbers.lastNew = o
		a.add(equation{deliveryCount, w, d}, -1)
		a.add(equation{newUntilDelivered, w, d, o}, -1)
	case lineTable:
		a.add(equation{districtLines, w, d}, -1)
		a.add(equation{linesOfOrder, w, d, o}, -1)
		a.add(equation{linesDelivered, w, d, o}, -r[lineDelivered])
	default:
		return
	}
	a.numbers[[2]int{w, d}] = numbers
}
