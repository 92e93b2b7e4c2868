package ratio

// medianPairsMin is the number of ratios that the 95 % interval of a median needs.
const medianPairsMin = 6

// VerdictOfMedian returns the verdict for the interval of a median, which is all that older results have stored.
func VerdictOfMedian(pairs int, low, high float64) string {
	if pairs < medianPairsMin {
		return Inconclusive
	}
	return verdict(pairs, low, high)
}
