package benchcli

import "fmt"

// CallsForP99 is the number of calls below which a p99 is only the maximum, and is not printed.
const CallsForP99 = 100

// FormatShare formats a fraction as a whole percentage, but does not round a small one to 0.
func FormatShare(share float64) string {
	if share > 0 && share < 0.01 {
		return fmt.Sprintf("%.1g %%", 100*share)
	}
	return fmt.Sprintf("%.0f %%", 100*share)
}
