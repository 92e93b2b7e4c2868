package bench

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/text/textfile"
)

// eachLine calls take for each line of a small text file. Its errors match ErrOptions and name the line.
func eachLine(r io.Reader, take func(line string) error) error {
	lines := textfile.NewScanner(r)
	number := 1
	for ; lines.Scan(); number++ {
		if err := textfile.CheckLine(number, lines.Text()); err != nil {
			return fmt.Errorf("%w: %w", ErrOptions, err)
		}
		if err := take(lines.Text()); err != nil {
			return fmt.Errorf("%w: line %d: %w", ErrOptions, number, err)
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("%w: line %d: %w", ErrOptions, number, err)
	}
	return nil
}

// eachStatement calls take with the lower-case words of each line. It skips comments (#) and blank lines.
func eachStatement(r io.Reader, take func(words []string) error) error {
	return eachLine(r, func(line string) error {
		text, _, _ := strings.Cut(line, "#")
		if words := strings.Fields(strings.ToLower(text)); len(words) > 0 {
			return take(words)
		}
		return nil
	})
}

// parseDuration parses a non-negative duration.
func parseDuration(word string) (time.Duration, error) {
	duration, err := time.ParseDuration(word)
	if err != nil || duration < 0 {
		return 0, fmt.Errorf("%q is not a duration such as 5s or 80ms", word)
	}
	return duration, nil
}
