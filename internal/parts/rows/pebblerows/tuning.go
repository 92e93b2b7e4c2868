package pebblerows

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
)

const (
	// pebbleFormat is a part of the stored format. It is the first version whose table footers have a checksum.
	pebbleFormat = pebble.FormatTableFormatV6
	// An ingested table has 1/tablesPerDisk of the disk, within these bounds, so that compactions fit on a small disk.
	// Compactions into the lower levels write tables of twice that size.
	tablesPerDisk = 256
	tableBytesMin = 256 << 10
	tableBytesMax = 16 << 20
	// baseLevelTables is the size of the level below level 0: about as much as level 0 collects for one compaction.
	baseLevelTables = 16
	// Level 0 is compacted at sublevelsTarget sublevels, and Ingest waits while it has more than sublevelsMax.
	sublevelsTarget = 4
	sublevelsMax    = 8
	// Level 0 is also compacted at this many tables, because each can add a sublevel that reads must consult.
	level0TablesMax = 32
	// A point read that misses the block cache reads and checks a whole block, so data and index blocks are small.
	blockBytes      = 4 << 10
	bloomBitsPerKey = 10
	// Pebble adds a row of any size to a block below blockPercentMin. Every row exceeds it, so a large one is alone.
	blockPercentMin = 1
	// manifestBytes is the size from which the MANIFEST is rewritten without its history. Each index contains it.
	manifestBytes = 32 << 10
	memTableBytes = 64 << 10
	// syncBytes is the most unsynced data of a table. The log's fsyncs wait while a table is synced.
	syncBytes = 1 << 20
)

// tableBytesFor returns the size of the ingested tables on a disk.
func tableBytesFor(total uint64, known bool) int64 {
	if !known {
		return tableBytesMax
	}
	return int64(min(max(total/tablesPerDisk, tableBytesMin), tableBytesMax))
}

// pebbleOptions returns the options of the store's database.
func (s *store) pebbleOptions(blocks *pebble.Cache, tables *pebble.FileCache) *pebble.Options {
	o := &pebble.Options{
		FS: s.fs, Cache: blocks, FileCache: tables, Logger: silentLogger{}, FormatMajorVersion: pebbleFormat,
		DisableWAL: true, MemTableSize: memTableBytes, MaxManifestFileSize: manifestBytes, BytesPerSync: syncBytes,
		L0CompactionThreshold:     2 * sublevelsTarget, // Pebble counts a sublevel twice
		L0CompactionFileThreshold: level0TablesMax, LBaseMaxBytes: baseLevelTables * s.engine.options.tableBytes,
		EventListener: &pebble.EventListener{
			DataCorruption:  func(info pebble.DataCorruptionInfo) { s.fail(info.Details) },
			BackgroundError: s.backgroundFailed,
			CompactionEnd:   s.compactionEnded,
		},
	}
	o.Experimental.ReadSamplingMultiplier = -1 // scans cause no compactions
	for i := range o.Levels {
		o.TargetFileSizes[i] = s.engine.options.tableBytes * int64(min(max(i, 1), 2))
		o.Levels[i] = pebble.LevelOptions{
			BlockSize: blockBytes, IndexBlockSize: blockBytes, FilterPolicy: bloom.FilterPolicy(bloomBitsPerKey),
			BlockSizeThreshold: blockPercentMin,
			Compression:        func() *sstable.CompressionProfile { return sstable.SnappyCompression },
		}
	}
	o.EnsureDefaults()
	return o
}

// silentLogger discards Pebble's messages. Errors arrive through the event listener.
type silentLogger struct{}

func (silentLogger) Infof(string, ...any)  {}
func (silentLogger) Errorf(string, ...any) {}

// Fatalf must not return. With these options, only a broken invariant leads here.
func (silentLogger) Fatalf(format string, arguments ...any) { panic(fmt.Sprintf(format, arguments...)) }
