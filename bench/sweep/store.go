package sweep

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/measure/runner"
)

// ErrIncompatible means that a directory has results that are not comparable with this sweep's, or that another process
// is using it.
var ErrIncompatible = errors.New("sweep: use another directory")

// open locks the sweep's file in a directory, and creates both if necessary. If the file has comparable runs, open returns them and
// replaces header with the stored one. A new file promises only the certain rounds, which may be fewer than the plan's.
func open(directory string, header *Header, certainRounds int) (*runner.File, []Run, error) {
	if err := os.MkdirAll(directory, 0o755); err != nil {
		return nil, nil, fmt.Errorf("sweep: %w", err)
	}
	path := filepath.Join(directory, FileName)
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		if err := requireEmpty(directory); err != nil {
			return nil, nil, err
		}
	}
	var stored contents
	file, err := runner.Open(path, stored.decode)
	switch {
	case errors.Is(err, fsutil.ErrLocked):
		return nil, nil, fmt.Errorf("%w: another process is measuring in %s (%w)", ErrIncompatible, directory, err)
	case errors.As(err, new(*runner.LineError)):
		return nil, nil, fmt.Errorf("%w: %s: %w", ErrDirectory, path, withAdvice(err))
	case err != nil:
		return nil, nil, fmt.Errorf("sweep: %w", err)
	}
	if stored.header != nil {
		different := difference(stored.header, header)
		if different == "" {
			stored.header.Plan.Repeats = header.Plan.Repeats
			*header = *stored.header
			return file, stored.runs, nil
		}
		if len(stored.runs) > 0 {
			return nil, nil, errors.Join(fmt.Errorf("%w: the runs in %s cannot be compared with these; %s", ErrIncompatible, directory, different), file.Close())
		}
		header.Began = stored.header.Began // it names the cluster directory that a killed sweep left behind
		file.Reset()
	}
	promised := *header
	promised.Plan.Repeats = certainRounds
	if err := file.Append(storedHeader{Header: &promised, RaftLeases: true}); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("sweep: %w", err), file.Close())
	}
	return file, nil, nil
}

// requireEmpty guards against writing into a directory that was named by mistake.
func requireEmpty(directory string) error {
	entries, err := os.ReadDir(directory)
	if err != nil {
		return fmt.Errorf("sweep: %w", err)
	}
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), ".") {
			return fmt.Errorf("%w: %s has %s, but no %s; name an empty directory or a new one", ErrDirectory, directory, entry.Name(), FileName)
		}
	}
	return nil
}
