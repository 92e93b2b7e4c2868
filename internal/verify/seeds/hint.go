package seeds

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Find returns a failing seed, and saves it in hintFile. It tries the saved seed first, and then the seeds from 1 to
// limit, so a stale hint costs only time. search runs a range of seeds, and returns one that fails, or 0.
func Find(hintFile string, limit uint64, search func(start, count uint64) uint64) (uint64, error) {
	text, _ := os.ReadFile(filepath.Clean(hintFile)) // a hint is optional
	if hint, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil && search(hint, 1) != 0 {
		return hint, nil
	}
	seed := search(1, limit)
	if seed == 0 {
		return 0, fmt.Errorf("none of %d seeds fails", limit)
	}
	if err := os.MkdirAll(filepath.Dir(hintFile), 0o750); err != nil {
		return 0, err
	}
	return seed, os.WriteFile(hintFile, fmt.Appendln(nil, seed), 0o600)
}
