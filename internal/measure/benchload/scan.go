package benchload

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/viewline/viewline/clerk"
)

// scanMax is the most keys that a scan returns.
const scanMax = 100

// DrawScan chooses an operation of YCSB's workload E at a key, by a random value of at least eight bytes. It returns
// either a new key that follows that key, or the limit of a scan.
func DrawScan(oid string, value []byte) (insert string, limit int) {
	drawn := binary.LittleEndian.Uint64(value)
	if drawn%100 < 5 {
		return fmt.Sprintf("%s+%016x", oid, drawn), 0
	}
	return "", 1 + int((drawn>>32)%scanMax)
}

// KeyNumber returns the number at the end of a loaded key.
func KeyNumber(oid string) int {
	number, _ := strconv.Atoi(oid[strings.LastIndexByte(oid, '/')+1:])
	return number
}

// ScanEnd returns a key after all that a scan from a loaded key can return. Without an end key, etcd counts all
// following keys.
func ScanEnd(from string) string {
	return fmt.Sprintf("%s%08d", from[:strings.LastIndexByte(from, '/')+1], KeyNumber(from)+scanMax)
}

// ScanFrom reads up to limit keys from a snapshot, starting at a loaded key.
func ScanFrom(ctx context.Context, c *clerk.Clerk, from string, limit int) error {
	return c.View(ctx, func(s *clerk.Snapshot) error {
		found := 0
		for _, err := range s.Scan(ctx, clerk.Range{From: from, To: ScanEnd(from)}, clerk.ScanOptions{Limit: limit}) {
			if err != nil {
				return err
			}
			found++
		}
		if found == 0 {
			return ErrMissing
		}
		return nil
	})
}
