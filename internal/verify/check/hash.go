package check

import "hash/crc32"

// Hash returns a hash for Read.Value and Write.Value that is the same in every process, and never 0. See Write.Hashed.
func Hash(value []byte) uint64 { return extendHash(1<<32, value) }

// extendHash returns the hash of a value after an append. A hash is the length plus 1, followed by the CRC-32.
func extendHash(hash uint64, suffix []byte) uint64 {
	return (hash>>32+uint64(len(suffix)))<<32 | uint64(crc32.Update(uint32(hash), crc32.IEEETable, suffix))
}
