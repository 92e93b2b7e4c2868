package storage

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/replication/internal/filestore"
)

// openPinned is openDisk for a Disk that stays in its directory.
func openPinned(directory string, options Options) (*Disk, error) {
	pin, err := dirpin.Open(directory)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: directory %s does not exist: is its disk mounted? "+
			"(For a new replica, create the directory and call storage.Create.)", ErrNotFormatted, directory)
	} else if err != nil {
		return nil, openError(err)
	}
	options.pin = pin
	disk, err := openDisk(pin.Path(), options)
	if err != nil {
		pin.Close()
	}
	return disk, pin.Explain(err)
}

// explainDamage returns copies of findings that name the directory as the user has.
func (d *Disk) explainDamage(findings []*DamageError) (explained []*DamageError) {
	for _, finding := range findings {
		damage, _ := errors.AsType[*DamageError](d.pin.Explain(finding))
		explained = append(explained, damage)
	}
	return explained
}

// pinnedFS removes nothing after Close, when the pinned path may lead to another directory. The caller can still abort
// a checkpoint then, whose file is left to a later run.
type pinnedFS struct {
	filestore.FS
	pin *dirpin.Dir
}

func (p pinnedFS) Remove(name string) error {
	if p.pin.IsClosed() {
		return nil
	}
	return p.FS.Remove(name)
}
