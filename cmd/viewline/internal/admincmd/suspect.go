package admincmd

import (
	"fmt"
	"math"

	"github.com/spf13/pflag"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
)

const allowSuspectFlag = "allow-suspect"

// errSuspectRefused precedes the backup.ErrSuspect of a command that would write the backup's keys.
var errSuspectRefused = cli.NewError(cli.ExitRefused, "nothing was changed",
	"to use the backup although it may lack keys, pass --"+allowSuspectFlag)

func addAllowSuspect(flags *pflag.FlagSet, isAllowed *bool) {
	flags.BoolVar(isAllowed, allowSuspectFlag, false, "use a backup by a release before 1.4.0, which can lack keys")
}

// refuseSuspect refuses a chain with a suspect backup, unless the user has allowed that.
func refuseSuspect(chain []backup.Backup, allowsSuspect bool) error {
	if err := backup.CheckReliable(chain); err != nil && !allowsSuspect {
		return fmt.Errorf("%w: %w", errSuspectRefused, err)
	}
	return nil
}

// admitChain is refuseSuspect, and warns of the suspect backups that it allows.
func (a *app) admitChain(chain []backup.Backup, allowsSuspect bool) error {
	if err := refuseSuspect(chain, allowsSuspect); err != nil {
		return err
	}
	a.warnOfSuspect(chain)
	return nil
}

// verifyReliable returns an error if the newest chain is suspect, and warns of older backups.
func (a *app) verifyReliable(manifest *backup.Manifest) error {
	newest, err := manifest.Until(math.MaxUint64)
	if err != nil {
		return err
	}
	a.warnOfSuspect(manifest.Backups[:len(manifest.Backups)-len(newest)])
	return backup.CheckReliable(newest)
}

func (a *app) warnOfSuspect(backups []backup.Backup) {
	if err := backup.CheckReliable(backups); err != nil {
		fmt.Fprintf(a.Err, "warning: %v\n", err)
	}
}
