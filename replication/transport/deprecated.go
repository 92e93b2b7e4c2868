package transport

// Lives is the former name of SetIncarnations.
//
// Deprecated: Use SetIncarnations.
func (g *Group) Lives(incarnations map[uint32]uint64) { g.SetIncarnations(incarnations) }

// SpeakersOf is the former name of AddressesOf.
//
// Deprecated: Use AddressesOf.
func (t *Transport) SpeakersOf(group, replica uint32) []string { return t.AddressesOf(group, replica) }
