package alternate

import "fmt"

// restShareMax is the largest difference between the sides' CPU use at rest that needs no warning, as a fraction of all
// cores. It is below the width of any interval that a comparison reaches.
const restShareMax = 0.02

// RestWarning says which side a ratio favors because it uses more CPU time at rest, which slows the other's turns. It
// returns "" if the difference is negligible. restCores are means of Totals.RestCores.
func RestWarning(names [2]string, restCores [2]float64, cores int) string {
	favored := 0
	if restCores[1] > restCores[0] {
		favored = 1
	}
	share := (restCores[favored] - restCores[1-favored]) / float64(max(cores, 1))
	if share <= restShareMax {
		return ""
	}
	return fmt.Sprintf("between its turns, %s used %.2f cores and %s %.2f, which may favor %[1]s by up to %.0[5]f %%",
		names[favored], restCores[favored], names[1-favored], restCores[1-favored], 100*share)
}
