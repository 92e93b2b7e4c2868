package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
)

// removalPatience is the time spent on failed removals after which a command attempts no more.
const removalPatience = time.Minute

// cleanup removes the files that no backup needs. One that cannot be removed does not keep the others.
type cleanup struct {
	store     Store
	remaining int
	cause     error // of the first failure
	wasted    time.Duration
}

func (c *cleanup) remove(ctx context.Context, names ...string) {
	for _, name := range names {
		began := time.Now()
		err := ctxerr.Cause(ctx)
		if c.wasted >= removalPatience {
			err = c.cause
		}
		if err == nil {
			err = c.store.Remove(ctx, name)
		}
		if err != nil {
			c.remaining++
			c.cause = cmp.Or(c.cause, err)
			c.wasted += time.Since(began)
		}
	}
}

func (c *cleanup) err() error {
	if c.cause == nil {
		return nil
	}
	return fmt.Errorf("%d unused files remain in %s: %w", c.remaining, c.store, c.cause)
}

// unused returns those of the named files that this package has written and that none of the backups needs.
func unused(names []string, backups []Backup) []string {
	used := map[string]bool{}
	for _, file := range filesOf(backups) {
		used[file.Name] = true
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return used[name] || !isOurs(name) })
}
