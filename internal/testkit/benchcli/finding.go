package benchcli

// Finding is what a ratio between two settings shows. Every output that calls a ratio a difference uses Judge.
type Finding int

// The findings.
const (
	TooFewRepeats Finding = iota
	WithinNoise
	Lower
	Higher
)

// Judge classifies a ratio by its interval. confident means that there were enough runs for 95 % confidence. The range
// of fewer runs excludes 1 too often: that of two does so for half of all equal settings.
func Judge(low, high float64, confident bool) Finding {
	switch {
	case !confident:
		return TooFewRepeats
	case high < 1:
		return Lower
	case low > 1:
		return Higher
	default:
		return WithinNoise
	}
}

// IsDifference reports whether the settings differ.
func (f Finding) IsDifference() bool { return f == Lower || f == Higher }

// Mark returns the sign that precedes the ratio in a table. MarksLegend explains it.
func (f Finding) Mark() string { return map[Finding]string{TooFewRepeats: "?", WithinNoise: "~"}[f] }

// MarksLegend explains the results of Mark.
const MarksLegend = "~: within the noise; ?: too few repeats to tell"
