package vr

import (
	"fmt"
	"time"
)

// leaseMarginPercentMax is below 100, which would leave nothing of a lease.
const leaseMarginPercentMax = 90

// validateLeases checks the options about leases, after defaults have been filled in.
func (o Options) validateLeases() error {
	switch {
	case o.LeaseMarginPercent > leaseMarginPercentMax:
		return fmt.Errorf("%w: LeaseMarginPercent is %d, at most %d", ErrOptions, o.LeaseMarginPercent, leaseMarginPercentMax)
	case o.LeaseDuration >= o.ViewChangeTimeoutMin:
		return fmt.Errorf("%w: LeaseDuration %v is not less than ViewChangeTimeoutMin %v", ErrOptions, o.LeaseDuration, o.ViewChangeTimeoutMin)
	default:
		return nil
	}
}

// leaseMargin returns the margin, rounded up.
func (o Options) leaseMargin() time.Duration {
	if o.LeaseDuration < 0 {
		return 0
	}
	return (o.LeaseDuration*time.Duration(o.LeaseMarginPercent) + 99) / 100
}

// clock is the time that the core uses: nanoseconds since Open by CLOCK_MONOTONIC, which cannot be set and which
// continues while the process is stopped.
func (r *Replica) clock() uint64 { return uint64(r.env.Now().Sub(r.opened)) }
