package main

import (
	"fmt"
	"slices"
	"strings"
)

// row is a load, as flags of the driver. Unless they say otherwise, 64 callers on four clerks read and write two of
// 100,000 keys.
type row struct{ name, flags string }

// String identifies the row in progress messages and errors.
func (r row) String() string { return r.name }

func allRows() []row {
	const transfers = "--shards 2 --spread 2 --kind transfer --keys 10"
	return []row{
		{"txn1", "--shards 1"},
		{"txn1-zipf", "--shards 1 --theta 0.99"},
		{"txn2", "--shards 2 --spread 2"},
		{"txn2-zipf", "--shards 2 --spread 2 --theta 0.99"},
		// Each pair has new keys, and a hash divides ten keys unevenly. Ranges put five on each shard.
		{"transfer", transfers},
		{"transfer-range", transfers + " --placement range"},
		{"shards8", "--shards 8 --spread 2"},
		{"shards32", "--shards 32 --spread 2"},
		{"put1-lone", "--shards 1 --callers 1 --kind put"},
		{"txn1-lone", "--shards 1 --callers 1"},
		{"txn1-raft", "--shards 1 --backend raft"},
		{"txn2-raft", "--shards 2 --spread 2 --backend raft"},
	}
}

func rowNames() (names []string) {
	for _, r := range allRows() {
		names = append(names, r.name)
	}
	return names
}

// rowsOf returns the rows with these names, which are separated by commas.
func rowsOf(names string) (rows []row, err error) {
	for name := range strings.SplitSeq(names, ",") {
		i := slices.Index(rowNames(), name)
		if i < 0 {
			return nil, fmt.Errorf("unknown row %q; the rows are %s", name, strings.Join(rowNames(), ", "))
		}
		if !slices.Contains(rows, allRows()[i]) {
			rows = append(rows, allRows()[i])
		}
	}
	return rows, nil
}
