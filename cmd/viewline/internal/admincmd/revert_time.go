package admincmd

import (
	"context"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// chooseTime reads the cluster's clock, and converts --at or --age to a timestamp.
func (j *revertJob) chooseTime(ctx context.Context, c *clerk.Clerk) (err error) {
	ctx, cancel := j.WithTimeout(ctx)
	defer cancel()
	if j.clock, err = cli.ReadClock(ctx, c); err != nil {
		return err
	}
	var choice cli.Choice
	if j.isSet("age") {
		choice, err = j.clock.ChooseAge(ctx, c, j.age)
	} else {
		choice, err = j.clock.ChooseAt(ctx, c, j.moment)
	}
	if err != nil {
		return err
	}
	j.until = choice.At
	if choice.Doubt != nil && j.store != nil {
		return cli.WithHint(choice.Doubt, "pass a backup's timestamp to --at; see: viewline backup list LOCATION")
	}
	return choice.Doubt
}

// explainTime adds a hint to an error that another --at would avoid.
func (j *revertJob) explainTime(ctx context.Context, err error) error {
	if j.store != nil {
		err = suggestEarlierBackup(ctx, j.store, j.until, err)
	}
	return err
}
