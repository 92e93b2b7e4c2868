package compare

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
)

// The data of a run.
const (
	keys       = 100_000
	valueBytes = 128
	// hot is the skew of YCSB's Zipfian distribution.
	hot = 0.99
	// scanMax is the most keys that a scan returns.
	scanMax = 100
)

// row is a load that both systems run.
type row struct {
	name    string
	what    string
	callers int
	// shards is how many shards viewline has; each transaction touches all of them.
	shards int
	theta  float64
	// keys is the number of keys per operation. If it is 0, no keys are preloaded.
	keys int
	do   func(ctx context.Context, s store, oids []string, value []byte) error
	// ranged: viewline places the keys by range.
	ranged bool
	// records is the number of keys that operations choose from.
	records int
	// http: puts and gets go through the system's HTTP gateway.
	http bool
}

// allRows returns what is measured by default.
func allRows() []row {
	return []row{
		{"txn1", "read 2 write 2, one shard", 64, 1, 0, 2, update, false, keys, false},
		{"txn1-zipf", "read 2 write 2, one shard, Zipf 0.99", 64, 1, hot, 2, update, false, keys, false},
		{"txn2", "read 2 write 2, two shards", 64, 2, 0, 2, update, false, keys, false},
		{"txn2-zipf", "read 2 write 2, two shards, Zipf 0.99", 64, 2, hot, 2, update, false, keys, false},
		{"transfer", "read 2 write 2 of 10 keys, five on each of two shards", 64, 2, 0, 2, update, true, 10, false},
		{"put", "put", 256, 1, 0, 1, put, false, keys, false},
		{"get", "get", 256, 1, 0, 1, get, false, keys, false},
		{"put1", "put", 1, 1, 0, 1, put, false, keys, false},
		{"txn1-lone", "read 2 write 2, one shard", 1, 1, 0, 2, update, false, keys, false},
		{"scan", "YCSB E: 95 % scans of 1 to 100 keys, 5 % inserts, Zipf 0.99", 64, 2, hot, 1, scanOrInsert, true, keys, false},
		{"queue", "queue: each caller adds an item and takes one", 32, 1, 0, 0, enqueueDequeue, false, keys, false},
		{"http-put", "put over HTTP", 64, 1, 0, 1, put, false, keys, true},
		{"http-get", "get over HTTP", 64, 1, 0, 1, get, false, keys, true},
	}
}

func update(ctx context.Context, s store, oids []string, value []byte) error {
	return s.update(ctx, oids, oids, value)
}

func put(ctx context.Context, s store, oids []string, value []byte) error {
	return s.put(ctx, oids[0], value)
}

func get(ctx context.Context, s store, oids []string, _ []byte) error { return s.get(ctx, oids[0]) }

// scanOrInsert is an operation of YCSB's workload E. The value is random, and decides which one.
func scanOrInsert(ctx context.Context, s store, oids []string, value []byte) error {
	drawn := binary.LittleEndian.Uint64(value)
	if drawn%100 < 5 { // the new key follows the drawn one
		return s.put(ctx, fmt.Sprintf("%s+%016x", oids[0], drawn), value)
	}
	return s.scan(ctx, oids[0], 1+int(drawn>>32%scanMax))
}

func enqueueDequeue(ctx context.Context, s store, _ []string, value []byte) error {
	return s.enqueueDequeue(ctx, value)
}

func rowNames(rows []row) []string {
	var names []string
	for _, r := range rows {
		names = append(names, r.name)
	}
	return names
}

// rowsOf returns the rows with these names, which are separated by commas.
func rowsOf(rows []row, names string) ([]row, error) {
	var chosen []row
next:
	for name := range strings.SplitSeq(names, ",") {
		for _, r := range rows {
			if r.name == name {
				chosen = append(chosen, r)
				continue next
			}
		}
		return nil, fmt.Errorf("unknown row %q; the rows are %s", name, strings.Join(rowNames(rows), ", "))
	}
	return chosen, nil
}
