package route

import (
	"slices"
	"time"
)

// noPrimaryTimeout is how long a mapWatcher stays with a replica that knows no primary.
const noPrimaryTimeout = 5 * time.Second

// primaryRetryDelay is how long a mapWatcher stays with its replica after the coordinator's primary was unreachable.
const primaryRetryDelay = 2 * time.Second

// mapWatcher chooses the coordinator replica to subscribe to: the primary, because shards report to it, or else any
// replica that responds. It has no I/O or clock; the origin of now is arbitrary.
type mapWatcher struct {
	addresses []string
	cursor    int
	// primary is the last reported primary; notBefore is when it may be tried again.
	primary   string
	notBefore time.Duration
	// noPrimarySince is since when no replica has named a primary, if noPrimary is set.
	noPrimarySince time.Duration
	noPrimary      bool
	// failures counts consecutive streams without any update, and moves those that only named another primary.
	failures, moves int
	// placement is set if the cluster uses range placement, and so requires clients to declare support for it.
	placement bool
	takeover  takeover
}

// next returns the address to subscribe to.
func (w *mapWatcher) next(now time.Duration) string {
	if w.primary != "" && now >= w.notBefore {
		return w.primary
	}
	return w.addresses[w.cursor%len(w.addresses)]
}

// setAddresses replaces the addresses by those in the map, followed by the configured ones.
func (w *mapWatcher) setAddresses(members, configured []string) {
	addresses := slices.Clone(members)
	for _, address := range configured {
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	if !slices.Equal(addresses, w.addresses) {
		w.addresses, w.cursor = addresses, 0
	}
}

// heard handles a message from an address, which may belong to a current, former or future member. It returns true
// if another replica should be used instead.
func (w *mapWatcher) heard(from, primary string, member bool, now time.Duration) bool {
	if primary != "" && primary != w.primary {
		w.primary, w.notBefore = primary, 0
	}
	if !member {
		// A former member knows its successors, but nothing else that is new.
		if w.primary == from {
			w.primary = ""
		}
		w.skip(from)
		return true
	}
	w.failures = 0
	if primary == "" {
		w.moves = 0
		return w.noPrimaryExpired(from, now)
	}
	w.noPrimary = false
	if primary == from {
		w.moves = 0
		return false
	}
	if at := slices.Index(w.addresses, from); at >= 0 {
		w.cursor = at // use this replica if the primary cannot be reached
	}
	return now >= w.notBefore
}

// ended records the end of a stream, and returns the backoff before the next.
func (w *mapWatcher) ended(address string, moved bool, now time.Duration, pause backoff, random uint64) time.Duration {
	if moved {
		// During a view change, two replicas may name each other.
		if w.moves++; w.moves > hopsMax {
			return pause.delay(w.moves-hopsMax-1, random)
		}
		return 0
	}
	if address == w.primary {
		w.notBefore = now + primaryRetryDelay
	}
	w.skip(address)
	w.failures++
	if w.failures == 1 {
		return 0
	}
	return pause.delay(w.failures-2, random)
}

// noPrimaryExpired reports whether to leave a replica that knows no primary. It may be partitioned from its group, or
// have been removed without knowing.
func (w *mapWatcher) noPrimaryExpired(from string, now time.Duration) bool {
	if !w.noPrimary {
		w.noPrimary, w.noPrimarySince = true, now
	}
	if now-w.noPrimarySince < noPrimaryTimeout {
		return false
	}
	w.noPrimarySince = now
	if w.primary == from {
		w.notBefore = now + primaryRetryDelay // the last attempt failed
	}
	w.skip(from)
	return true
}

// skip advances to the next address, if the given one is current.
func (w *mapWatcher) skip(address string) {
	if w.addresses[w.cursor%len(w.addresses)] == address {
		w.cursor = (w.cursor + 1) % len(w.addresses)
	}
}
