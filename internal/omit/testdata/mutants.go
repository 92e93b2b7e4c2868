package omit

// Has reports whether the rule is disabled. Only the overlay has this method, so shipped code cannot read a Set.
func (s Set) Has(rule Rule) bool {
	for ; s != 0; s >>= 8 {
		if Rule(s) == rule+1 {
			return true
		}
	}
	return false
}
