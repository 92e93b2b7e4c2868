package txn

// KeyFingerprint is the part of one object in the print of a range, which is the sum over all objects that have a value. It is made of
// the print of the value, or of 0 if only the name counts.
func KeyFingerprint(oid string, value uint64) uint64 {
	hash := uint64(14695981039346656037) // FNV-1a
	for i := range len(oid) {
		hash = (hash ^ uint64(oid[i])) * 1099511628211
	}
	// Sums of this hash alone could be equal for other objects.
	hash = mix(hash) ^ value
	return mix(hash)
}

// WriteFingerprint is the part of one write in the print of a value, which is the sum over the newest put and the changes above it; if
// there is no put, because the object was absent, over the changes alone.
func WriteFingerprint(ts Timestamp) uint64 { return mix(uint64(ts)) }

// mix changes half of the bits of its result for each bit of a number: the end of MurmurHash3.
func mix(n uint64) uint64 {
	n = (n ^ n>>33) * 0xff51afd7ed558ccd
	n = (n ^ n>>33) * 0xc4ceb9fe1a85ec53
	return n ^ n>>33
}
