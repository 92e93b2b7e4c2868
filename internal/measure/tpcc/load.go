package tpcc

import "math/rand/v2"

// firstPayment is the amount that each customer has paid before the first run.
const firstPayment = 1000

// loadedDeliveries returns how many orders of a district are delivered before the first run.
func (db *database) loadedDeliveries() int { return db.customers * 7 / 10 }

// insertFunc adds a row to the warehouse that is being loaded.
type insertFunc func(t table, r row, ids ...int)

// Load implements bench.Workload.
func (db *database) Load(put func(string, []byte) error) (err error) {
	g := generator{db, rand.New(rand.NewPCG(db.seed, 0))}
	for w := 1; w <= db.warehouses && err == nil; w++ {
		insert := func(t table, r row, ids ...int) {
			if err == nil {
				err = put(db.key(w, t, ids...), t.encode(r))
			}
		}
		insert(warehouseTable, row{yearToDate: districts * db.customers * firstPayment})
		for i := 1; i <= db.items; i++ {
			insert(itemTable, row{itemPrice: 100 + i*7919%9901}, i) // the same in every copy
			insert(stockTable, row{stockQuantity: g.uniform(10, 100)}, i)
		}
		for d := 1; d <= districts; d++ {
			insert(districtTable, row{yearToDate: db.customers * firstPayment, nextOrder: db.customers + 1}, d)
			g.loadCustomers(insert, w, d)
			g.loadOrders(insert, d)
		}
	}
	return err
}

func (g generator) loadCustomers(insert insertFunc, w, d int) {
	for c := 1; c <= g.customers; c++ {
		name := c // every last name occurs
		if c > g.lastNames {
			name = g.lastName(loadShift)
		}
		customer := row{customerBalance: -firstPayment, customerPaid: firstPayment, customerPayments: 1}
		insert(customerTable, customer, d, c)
		insert(customersByName, row{}, d, name, int(g.random.Int32()), c)
		insert(historyTable, row{historyAmount: firstPayment}, d, w, d, c, 1)
	}
}

// loadOrders adds one order for each customer.
func (g generator) loadOrders(insert insertFunc, d int) {
	for index, buyer := range g.random.Perm(g.customers) {
		o, order := index+1, row{orderCustomer: buyer + 1, orderLines: g.uniform(5, 15)}
		if o <= g.loadedDeliveries() {
			order[orderCarrier] = g.uniform(1, 10)
		} else {
			insert(newOrderTable, row{}, d, o)
		}
		insert(orderTable, order, d, o)
		insert(ordersByCustomer, row{}, d, order[orderCustomer], o)
		for number := 1; number <= order[orderLines]; number++ {
			line := row{lineItem: g.uniform(1, g.items), lineDelivered: 1}
			if order[orderCarrier] == 0 {
				line[lineAmount], line[lineDelivered] = g.uniform(1, 999_999), 0
			}
			insert(lineTable, line, d, o, number)
		}
	}
}
