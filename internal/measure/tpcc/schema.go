package tpcc

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/keys"
)

// table is a table or an index. Within a warehouse, the tables are stored in this order.
type table int

// The comments list the ids that follow the warehouse in a key.
const (
	warehouseTable   table = iota
	districtTable          // d
	customerTable          // d, c
	customersByName        // d, last name, first name, c
	historyTable           // d, the customer's w, d and c, and the number of the customer's payment
	orderTable             // d, o
	ordersByCustomer       // d, c, o
	newOrderTable          // d, o
	lineTable              // d, o, line number
	itemTable              // i; each warehouse has a copy, so that an order can stay on one shard
	stockTable             // i
)

// rowBytes returns the size to which a row is padded.
func (t table) rowBytes() int {
	return [...]int{
		warehouseTable: 89, districtTable: 95, customerTable: 655, historyTable: 46, orderTable: 24, newOrderTable: 8,
		lineTable: 54, itemTable: 82, stockTable: 306,
	}[t]
}

// row has the columns that affect a transaction's writes or a consistency condition. Money is in cents.
type row [4]int

// The columns of each table.
const (
	yearToDate, nextOrder                                       = 0, 1 // of a warehouse or district
	customerBalance, customerPaid, customerPayments, deliveries = 0, 1, 2, 3
	historyAmount                                               = 0
	orderCustomer, orderLines, orderCarrier                     = 0, 1, 2
	lineItem, lineAmount, lineDelivered                         = 0, 1, 2
	itemPrice                                                   = 0
	stockQuantity, stockSold, stockOrders, stockRemoteOrders    = 0, 1, 2, 3
)

func (t table) encode(r row) []byte {
	value := make([]byte, 0, t.rowBytes())
	for _, column := range r {
		value = binary.AppendVarint(value, int64(column))
	}
	return value[:max(len(value), t.rowBytes())]
}

func decode(value []byte) (r row) {
	for i := range r {
		column, size := binary.Varint(value)
		r[i], value = int(column), value[max(size, 0):]
	}
	return r
}

// key returns the key of a row. It starts with the warehouse twice: from 0 for range placement, and as a hash tag.
func (db *database) key(w int, t table, ids ...int) string {
	tuple := append(make([]any, 0, 1+len(ids)), int(t))
	for _, id := range ids {
		tuple = append(tuple, id)
	}
	packed, _ := keys.Pack(tuple...) // it accepts all integers
	return fmt.Sprintf("%s/%08d{%d}%s", db.prefix, w-1, w, packed)
}

// under returns the range of the rows whose keys start with these ids.
func (db *database) under(w int, t table, ids ...int) clerk.Range {
	return clerk.Prefix(db.key(w, t, ids...))
}

// rowKey is a parsed key. Unused ids are 0.
type rowKey struct {
	warehouse int
	table     table
	ids       [5]int
}

func (db *database) parse(key string) (parsed rowKey, err error) {
	_, rest, _ := strings.Cut(strings.TrimPrefix(key, db.prefix), "{")
	tag, packed, _ := strings.Cut(rest, "}")
	parsed.warehouse, _ = strconv.Atoi(tag)
	tuple, err := keys.Unpack(packed)
	if err != nil || parsed.warehouse < 1 || len(tuple) == 0 || len(tuple) > 1+len(parsed.ids) {
		return parsed, fmt.Errorf("tpcc: %q is not the key of a row", key)
	}
	for i, element := range tuple {
		if number, _ := element.(int64); i == 0 {
			parsed.table = table(number)
		} else {
			parsed.ids[i-1] = int(number)
		}
	}
	return parsed, nil
}

var errMissing = errors.New("tpcc: a row is missing")

// getFunc is GetMulti or GetMultiForUpdate.
type getFunc = func(context.Context, ...string) ([]clerk.Value, error)

// read returns rows that must exist.
func read(ctx context.Context, get getFunc, rowKeys ...string) ([]row, error) {
	values, err := get(ctx, rowKeys...)
	if err != nil {
		return nil, err
	}
	rows := make([]row, len(values))
	for i, value := range values {
		if !value.Present {
			return nil, fmt.Errorf("%w: %q", errMissing, rowKeys[i])
		}
		rows[i] = decode(value.Bytes)
	}
	return rows, nil
}

// write ignores the error of Put, which the commit returns again.
func write(tx *clerk.Txn, key string, t table, r row) { _ = tx.Put(key, t.encode(r)) }

// scanner is a *clerk.Txn or a *clerk.Snapshot.
type scanner interface {
	Scan(context.Context, clerk.Range, clerk.ScanOptions) iter.Seq2[clerk.Object, error]
}

// idsOf returns the id at one position of each key in a scan.
func (db *database) idsOf(scan iter.Seq2[clerk.Object, error], position int) (ids []int, _ error) {
	for object, err := range scan {
		if err != nil {
			return nil, err
		}
		key, err := db.parse(object.OID)
		if err != nil {
			return nil, err
		}
		ids = append(ids, key.ids[position])
	}
	return ids, nil
}
