package bench

import (
	"fmt"

	"github.com/viewline/viewline/internal/concurrency"
)

// Concurrency selects how transactions handle hot keys. Each mode adds one mechanism to the one before, and all of them
// validate by the same rules.
type Concurrency string

// The concurrency modes.
const (
	// OCC is plain optimistic concurrency control: after a conflict, a transaction backs off and runs again.
	// GetForUpdate is the same as Get.
	OCC Concurrency = "occ"
	// Queues adds wait queues, in which the transactions on a hot key take turns. Nodes of earlier releases treat it
	// as Dependencies.
	Queues Concurrency = "queues"
	// Dependencies adds commit dependencies, with which a multi-shard transaction prepares before its predecessor is
	// decided. Applications always use this mode.
	Dependencies Concurrency = "dependencies"
)

var clerkModes = map[Concurrency]concurrency.Mode{
	OCC: concurrency.OCC, Queues: concurrency.Queues, Dependencies: concurrency.Dependencies, "": concurrency.Dependencies,
}

func (c Concurrency) validate() error {
	if _, known := clerkModes[c]; !known {
		return fmt.Errorf("%w: unknown concurrency mode %q; use %s, %s or %s", ErrOptions, c, OCC, Queues, Dependencies)
	}
	return nil
}
