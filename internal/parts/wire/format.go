package wire

// formatMoves is history.FormatMoves.
const formatMoves = 7

// FormatLargeTxns is history.FormatLargeTxns, for clients.
const FormatLargeTxns = 10

// ShardFormat returns a shard's format for the fields that older releases read. They take any format from 7 on to mean
// that moves are enabled: their `upgrade --moves` would skip the shard, and their primaries would accept a new member
// that still serves older clients.
func ShardFormat(actual uint32, movesEnabled bool) uint32 {
	if movesEnabled {
		return actual
	}
	return min(actual, formatMoves-1)
}

// ParseFormat is the inverse of ShardFormat. Older releases and the coordinator send no actual format.
func ParseFormat(reported, actual uint32) (format uint32, movesEnabled bool) {
	return max(reported, actual), reported >= formatMoves
}
