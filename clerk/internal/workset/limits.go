package workset

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/txn"
)

// The names of limits. Programs may compare them, so they must not change.
const (
	keysLimit        = "keys of a transaction"
	bytesLimit       = "bytes of a transaction"
	scansLimit       = "scans of a transaction"
	scannedKeysLimit = "scanned keys of a transaction"
	scanResultsLimit = "results of the scans of a transaction"
)

// scanResultsMax limits the memory of a transaction that scans the same keys repeatedly.
const scanResultsMax = 10_000_000

// size is what counts against the limits.
type size struct {
	keys        int                 // distinct keys in reads, writes and conditions
	bytes       int                 // of the keys, values and range bounds to send
	scanned     map[string]struct{} // the keys that scans have returned; nil while all are from one scan
	scanResults int                 // their number, including repeats
}

func checkSizes(oid string, value []byte) error {
	if err := txn.CheckValue(value); err != nil {
		return err
	}
	return txn.CheckOID(oid)
}

// newKeys returns 1 if the run does not send this key yet, and otherwise 0.
func (s *Set) newKeys(oid string) int {
	_, expected := s.Conditions[oid]
	if s.Reads.Has(oid) || s.Writes.Has(oid) || expected {
		return 0
	}
	return 1
}

// checkRoom returns a *txn.LimitError if this many more keys or bytes exceed a limit.
func (s *Set) checkRoom(keys, bytes int) error {
	return cmp.Or(wire.CheckLimit(keysLimit, s.size.keys+keys, txn.TxnKeysMax),
		wire.CheckLimit(bytesLimit, s.size.bytes+bytes, txn.TxnBytesMax))
}

// count adds keys and bytes to the size, unless they exceed a limit.
func (s *Set) count(keys, bytes int) error {
	err := s.checkRoom(keys, bytes)
	if err == nil {
		s.size.keys += keys
		s.size.bytes += bytes
	}
	return err
}

// CheckReads returns the distinct keys, sorted in place, and a *txn.LimitError if their reads would exceed a limit.
func (s *Set) CheckReads(oids ...string) ([]string, error) {
	slices.Sort(oids)
	oids = slices.Compact(oids)
	var keys, bytes int
	for _, oid := range oids {
		keys += s.newKeys(oid)
		bytes += len(oid)
	}
	return oids, s.checkRoom(keys, bytes)
}

// CountScan adds the bounds of a scan to the size, or returns a *txn.LimitError.
func (s *Set) CountScan(within txn.Range) error {
	if err := wire.CheckLimit(scansLimit, len(s.Scans)+1, txn.TxnScansMax); err != nil {
		return err
	}
	return s.count(0, len(within.From)+len(within.To))
}

// CountScanned does the same for a result of a scan. It adds no bytes, because the commit sends only a fingerprint.
func (s *Set) CountScanned(scan *Scan, oid string) error {
	size := &s.size
	if err := wire.CheckLimit(scanResultsLimit, size.scanResults+1, scanResultsMax); err != nil {
		return err
	}
	if size.scanned == nil && size.scanResults > len(scan.Found) {
		size.scanned = make(map[string]struct{}, size.scanResults)
		for earlier := range (Content{Scans: s.Scans}).keys {
			size.scanned[earlier] = struct{}{}
		}
	}
	if err := wire.CheckLimit(scannedKeysLimit, size.scannedKeys()+1, txn.TxnScannedKeysMax); err != nil {
		if _, known := size.scanned[oid]; !known {
			return err
		}
	}
	if size.scanned != nil {
		size.scanned[oid] = struct{}{}
	}
	size.scanResults++
	return nil
}

func (s *size) scannedKeys() int {
	if s.scanned == nil {
		return s.scanResults
	}
	return len(s.scanned)
}

// Keys returns the number of distinct keys that the run sends, plus the number of those that its scans have returned.
func (s *Set) Keys() int { return s.size.keys + s.size.scannedKeys() }
