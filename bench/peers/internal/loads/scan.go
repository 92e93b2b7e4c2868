package loads

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
)

// scanMax is the most keys that a scan returns.
const scanMax = 100

// scanOrInsert is an operation of YCSB's workload E at a key. The value is random, and decides between a scan and the
// insertion of a key that follows that key.
func scanOrInsert(ctx context.Context, s store, oid string, value []byte) error {
	drawn := binary.LittleEndian.Uint64(value)
	if drawn%100 < 5 {
		return s.put(ctx, fmt.Sprintf("%s+%016x", oid, drawn), value)
	}
	return s.scan(ctx, oid, 1+int((drawn>>32)%scanMax))
}

// KeyNumber returns the number at the end of a loaded key.
func KeyNumber(oid string) int {
	number, _ := strconv.Atoi(oid[strings.LastIndexByte(oid, '/')+1:])
	return number
}

// scanEnd returns a key after all that a scan from a loaded key can return. Without an end key, etcd counts all
// following keys.
func scanEnd(from string) string {
	return fmt.Sprintf("%s%08d", from[:strings.LastIndexByte(from, '/')+1], KeyNumber(from)+scanMax)
}

func (v *viewline) scan(ctx context.Context, from string, limit int) error {
	return v.clerk.View(ctx, func(s *clerk.Snapshot) error {
		found := 0
		for _, err := range s.Scan(ctx, clerk.Range{From: from, To: scanEnd(from)}, clerk.ScanOptions{Limit: limit}) {
			if err != nil {
				return err
			}
			found++
		}
		if found == 0 {
			return benchload.ErrMissing
		}
		return nil
	})
}
