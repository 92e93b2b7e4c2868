package bench

import (
	"fmt"
	"slices"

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

func (c Concurrency) clerkMode() concurrency.Mode {
	switch c {
	case OCC:
		return concurrency.OCC
	case Queues:
		return concurrency.Queues
	default:
		return concurrency.Dependencies
	}
}

func (c Concurrency) validate() error {
	if !slices.Contains([]Concurrency{"", OCC, Queues, Dependencies}, c) {
		return fmt.Errorf("%w: unknown concurrency mode %q; use %s, %s or %s", ErrOptions, c, OCC, Queues, Dependencies)
	}
	return nil
}
