package roster

import "slices"

// addressesMax limits each list of an AddressHistory. The oldest addresses are forgotten.
const addressesMax = 64

// AddressHistory is what the directory of a node records about its moves. It tells that directory from one that a move
// has left behind: only the current directory has been started at the address in the roster. The zero value is an
// unknown history.
type AddressHistory struct {
	// Possible has every address that a roster of version Since or later can have for the node, unless another
	// directory has taken its place. The first is confirmed, and the others follow in the order of their starts.
	Possible []string `json:"possible"`
	Since    uint64   `json:"since"`
	// Former has the addresses before those, which a peer that has missed a move may still know.
	Former []string `json:"former,omitempty"`
}

// Start returns the history of a node that starts at an address. It must be durable before the node sends anything, so
// that a crash in the middle of a move does not make the directory look outdated.
func (h AddressHistory) Start(address string) AddressHistory {
	if len(h.Possible) == 0 || h.Possible[len(h.Possible)-1] != address {
		h.Possible = slices.Concat(h.Possible, []string{address})
	}
	if len(h.Possible) > addressesMax { // the first is the most likely one
		h.Possible = slices.Delete(h.Possible, 1, 2)
	}
	return h
}

// Confirm returns the history after a roster of some version had the node at an address. The addresses of later starts
// remain possible, because their heartbeats may be in flight. So does everything if the roster is older than one that
// the node has seen, as that of a replaced primary may be.
func (h AddressHistory) Confirm(address string, version uint64) AddressHistory {
	switch at := slices.Index(h.Possible, address); {
	case version <= h.Since || at == 0:
		return h
	case at < 0:
		return AddressHistory{Possible: []string{address}, Since: version}
	default:
		former := slices.Concat(h.Former, h.Possible[:at])
		former = former[max(0, len(former)-addressesMax):]
		return AddressHistory{Possible: h.Possible[at:], Since: version, Former: former}
	}
}

// Excludes reports whether the directory is outdated, given the node's address in a roster of some version.
func (h AddressHistory) Excludes(address string, version uint64) bool {
	return len(h.Possible) > 0 && version > h.Since && !slices.Contains(h.Possible, address)
}

// Equal reports whether two histories are the same.
func (h AddressHistory) Equal(other AddressHistory) bool {
	return h.Since == other.Since && slices.Equal(h.Possible, other.Possible) && slices.Equal(h.Former, other.Former)
}
