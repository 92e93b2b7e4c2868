package wire

// formatMoves is history.FormatMoves.
const formatMoves = 7

// FormatServed is history.FormatNewest, for clients.
const FormatServed = 10

// ShardFormat returns a shard's format for the fields in which any format from 7 on means that moves are enabled.
//
// For 1.5.0: its nodes and commands read the state of moves there.
func ShardFormat(actual uint32, movesEnabled bool) uint32 {
	if movesEnabled {
		return actual
	}
	return min(actual, formatMoves-1)
}

// ParseFormat is the inverse of ShardFormat. The coordinator sends no actual format.
func ParseFormat(reported, actual uint32) (format uint32, movesEnabled bool) {
	return max(reported, actual), reported >= formatMoves
}
