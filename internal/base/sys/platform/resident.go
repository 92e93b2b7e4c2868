package platform

import (
	"fmt"
	"os"
)

// ResidentBytes returns the resident set size (RSS) of the process. It is known only on Linux.
func ResidentBytes() (bytes uint64, known bool) {
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0, false
	}
	var size, pages uint64
	_, err = fmt.Sscan(string(statm), &size, &pages)
	return pages * uint64(os.Getpagesize()), err == nil
}
