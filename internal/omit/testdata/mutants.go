package omit

// Has reports whether the rule is disabled. Only the overlay has this method, so shipped code cannot read a Set.
func (s Set) Has(rule Rule) bool { return s&(1<<rule) != 0 }
