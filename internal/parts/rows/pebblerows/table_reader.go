package pebblerows

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/viewline/viewline/internal/parts/health/diskwatch"
)

// checkedBytesMin exceeds the size of a table's footer. Every other read of a local table is one whole block.
const checkedBytesMin = 1 << 10

// tableReader verifies blocks before Pebble does. After a mismatch, Pebble would search for a flipped bit, which blocks
// the shard for half a minute if the block has a value of 1 MiB.
type tableReader struct {
	vfs.File
	disk *diskwatch.Monitor // may be nil
}

// ReadAt implements vfs.File.
func (r tableReader) ReadAt(data []byte, offset int64) (n int, err error) {
	err = r.disk.Do(diskwatch.Read, len(data), func() (err error) {
		n, err = r.File.ReadAt(data, offset)
		return err
	})
	if err != nil || n < checkedBytesMin {
		return n, err
	}
	checksummer, trailer := block.Checksummer{Type: block.ChecksumTypeCRC32c}, data[n-block.TrailerLen:]
	if checksummer.Checksum(data[:n-block.TrailerLen], trailer[0]) != binary.LittleEndian.Uint32(trailer[1:]) {
		return 0, fmt.Errorf("%w: checksum mismatch in the block at offset %d", pebble.ErrCorruption, offset)
	}
	return n, nil
}
