package provision

import (
	"errors"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/datadir"
)

// ReserveForRestore marks a missing or empty directory whose restore has failed before its layout was known. No node
// then takes it for a new one, and founds an empty cluster. Any other directory is left unchanged.
func ReserveForRestore(directory string) error {
	if err := fsutil.MkdirAll(directory); err != nil {
		return err
	}
	if err := checkEmpty(directory); errors.Is(err, datadir.ErrNotEmpty) {
		return nil
	} else if err != nil {
		return err
	}
	return datadir.MarkRestoring(directory)
}
