package txn

// KeyFingerprint returns one key's term in the fingerprint of a range, which is the sum over all present keys. value is
// the fingerprint of the key's value, or 0 for a scan of keys only.
func KeyFingerprint(oid string, value uint64) uint64 {
	hash := uint64(14695981039346656037) // FNV-1a
	for i := range len(oid) {
		hash = (hash ^ uint64(oid[i])) * 1099511628211
	}
	// Without mixing, different sets of keys could easily have the same sum.
	hash = mix(hash) ^ value
	return mix(hash)
}

// WriteFingerprint returns one write's term in the fingerprint of a value. That is the sum over the newest Put and the
// atomic operations above it or, if the key was absent before them, over those operations alone.
func WriteFingerprint(ts Timestamp) uint64 { return mix(uint64(ts)) }

// mix is the finalizer of MurmurHash3: each input bit flips about half of the output bits.
func mix(n uint64) uint64 {
	n = (n ^ n>>33) * 0xff51afd7ed558ccd
	n = (n ^ n>>33) * 0xc4ceb9fe1a85ec53
	return n ^ n>>33
}
