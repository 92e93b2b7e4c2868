package tpcc

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
)

func TestEachConditionDetectsItsViolation(t *testing.T) {
	workload, err := New(bench.Options{Prefix: "p", Warehouses: 1, Keys: 334}) // orders 8 to 10 are new
	require.NoError(t, err)
	db, loaded := workload.(*database), map[string][]byte{}
	require.NoError(t, db.Load(func(key string, value []byte) error {
		loaded[key] = value
		return nil
	}))
	type change struct {
		key            string
		column, amount int // an amount of 0 deletes the row
	}
	key := func(t table, ids ...int) string { return db.key(1, t, ids...) }
	sorted := slices.Sorted(maps.Keys(loaded))
	for condition, changes := range [][]change{
		warehouseSum:      {{key(warehouseTable), yearToDate, 1}},
		lastOrder:         {{key(districtTable, 1), nextOrder, 1}},
		noGaps:            {{key: key(newOrderTable, 1, 9)}},
		districtLines:     {{key: key(lineTable, 1, 9, 1)}},
		newUntilDelivered: {{key: key(newOrderTable, 1, 8)}},
		linesOfOrder:      {{key(orderTable, 1, 8), orderLines, 1}, {key(orderTable, 1, 9), orderLines, -1}},
		linesDelivered:    {{key(lineTable, 1, 9, 1), lineDelivered, 1}},
		warehouseHistory:  {{key: key(historyTable, 1, 1, 1, 1, 1)}},
		districtHistory:   {{key(districtTable, 1), yearToDate, 1}, {key(districtTable, 2), yearToDate, -1}},
		balanceByHistory:  {{key(customerTable, 1, 1), customerBalance, 1}},
		deliveryCount:     {{key(customerTable, 1, 1), deliveries, 1}},
		balanceByPayments: {{key(customerTable, 1, 1), customerPaid, 1}},
	} {
		data := maps.Clone(loaded)
		for _, c := range changes {
			r := decode(data[c.key])
			r[c.column] += c.amount
			if data[c.key] = orderTable.encode(r); c.amount == 0 {
				delete(data, c.key)
			}
		}
		entered, err := db.Check(func(yield func(string, []byte) bool) {
			for _, key := range sorted {
				if data[key] != nil && !yield(key, data[key]) {
					return
				}
			}
		})
		if changes == nil {
			require.NoError(t, err)
			require.Zero(t, entered)
		} else {
			require.ErrorContains(t, err, fmt.Sprintf("condition %d fails for warehouse 1", condition))
		}
	}
}

func TestEveryWarehouseHasACaller(t *testing.T) {
	for _, callers := range []int{1, 2, 5, 7} {
		workload, err := New(bench.Options{Warehouses: 5, Keys: 100, Callers: callers})
		require.NoError(t, err)
		used, random := map[int]bool{}, rand.New(rand.NewPCG(1, 1))
		for i := range 100 {
			used[workload.(*database).home(i%callers, random)] = true
		}
		require.Equal(t, []int{1, 2, 3, 4, 5}, slices.Sorted(maps.Keys(used)), "%d callers", callers)
	}
}
