package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/txn"
)

// warnOfBackupsAhead warns if a time is to select among backups whose own times are evidently wrong.
func (a *app) warnOfBackupsAhead(ctx context.Context, store backup.Store, at cli.Moment) {
	if !at.IsTime {
		return
	}
	if manifest, err := backup.ReadManifest(ctx, store); err == nil { // the restore reports an error
		a.warnIfAhead(manifest.Backups...)
	}
}

// warnIfAhead warns of the last backup whose time is in the future.
func (a *app) warnIfAhead(backups ...backup.Backup) {
	for _, b := range slices.Backward(backups) {
		if ahead := time.Until(b.Time); ahead > cli.ClockTolerance {
			fmt.Fprintf(a.Err, "warning: the time of the backup with timestamp %d is %v ahead of this machine's "+
				"clock; select backups by timestamp, not by time\n", b.Timestamp, ahead.Round(time.Second))
			return
		}
	}
}

// suggestEarlierBackup adds a hint to the error of a damaged backup, if another one precedes it.
func suggestEarlierBackup(ctx context.Context, store backup.Store, at txn.Timestamp, failure error) error {
	if !errors.Is(failure, backup.ErrDamaged) {
		return failure
	}
	manifest, err := backup.ReadManifest(ctx, store)
	if err != nil {
		return failure
	}
	chain, err := manifest.Until(at)
	if err == nil {
		chain, err = manifest.Until(chain[len(chain)-1].Timestamp - 1)
	}
	if err != nil {
		return failure
	}
	earlier := chain[len(chain)-1]
	return cli.WithHint(failure, fmt.Sprintf("to try the previous backup, from %s, pass --at %d; "+
		"for the others, see: viewline backup list LOCATION", formatTime(earlier.Time), earlier.Timestamp))
}
