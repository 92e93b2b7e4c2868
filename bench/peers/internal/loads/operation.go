package loads

import (
	"context"

	"github.com/viewline/viewline/internal/measure/benchload"
)

// keysPerOperation returns how many keys to draw for an operation. If it is 0, fill is not needed.
func keysPerOperation(kind benchload.Kind) int {
	switch kind {
	case benchload.Txn, benchload.Bounded:
		return 2
	case benchload.Queue, benchload.Metadata:
		return 0
	default:
		return 1
	}
}

func runOperation(ctx context.Context, s store, kind benchload.Kind, oids []string, value []byte) error {
	switch kind {
	case benchload.Put:
		return s.put(ctx, oids[0], value)
	case benchload.Get:
		return s.get(ctx, oids[0])
	case benchload.Scan:
		return scanOrInsert(ctx, s, oids[0], value)
	case benchload.Queue:
		return s.enqueueDequeue(ctx, value)
	case benchload.Bounded:
		return s.(bank).transfer(ctx, oids[0], oids[1])
	default:
		return s.update(ctx, oids, oids, value)
	}
}

// scanOrInsert is an operation of YCSB's workload E. The value is random, and decides which one.
func scanOrInsert(ctx context.Context, s store, oid string, value []byte) error {
	insert, limit := benchload.DrawScan(oid, value)
	if insert != "" {
		return s.put(ctx, insert, value)
	}
	return s.scan(ctx, oid, limit)
}
