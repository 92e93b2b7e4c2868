package route

import (
	"slices"
	"time"
)

// alonePause is how long a watch listens to a replica that knows no primary before it tries another one.
const alonePause = 5 * time.Second

// preferPause is how long a watch keeps its replica after the coordinator's primary could not be reached.
const preferPause = 2 * time.Second

// watch chooses the coordinator replica to listen to: the primary, because shards report to it, or any replica that
// answers. It does no I/O and has no clock; the origin of now is arbitrary.
type watch struct {
	addresses []string
	cursor    int
	// primary is the last reported primary; notBefore is when it may be tried again.
	primary   string
	notBefore time.Duration
	// alone is since when no replica has named a primary, if that is the case.
	alone   time.Duration
	isAlone bool
	// failures counts consecutive streams without any update, and moves those that only named another primary.
	failures, moves int
	// names: the cluster places objects by their names, and only sends its map to those who say that they know this.
	names    bool
	takeover takeover
}

// next returns the address to listen to.
func (w *watch) next(now time.Duration) string {
	if w.primary != "" && now >= w.notBefore {
		return w.primary
	}
	return w.addresses[w.cursor%len(w.addresses)]
}

// know replaces the addresses by those in the map, followed by the configured ones.
func (w *watch) know(members, configured []string) {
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
func (w *watch) heard(from, primary string, member bool, now time.Duration) bool {
	if primary != "" && primary != w.primary {
		w.primary, w.notBefore = primary, 0
	}
	if !member {
		// A former member knows its successors, but nothing else that is new.
		if w.primary == from {
			w.primary = ""
		}
		w.pass(from)
		return true
	}
	w.failures = 0
	if primary == "" {
		w.moves = 0
		return w.tooLongAlone(from, now)
	}
	w.isAlone = false
	if primary == from {
		w.moves = 0
		return false
	}
	if at := slices.Index(w.addresses, from); at >= 0 {
		w.cursor = at // use this replica if the primary cannot be reached
	}
	return now >= w.notBefore
}

// ended records that a stream has ended, for any reason, and returns how long to pause.
func (w *watch) ended(address string, moved bool, now time.Duration, pause backoff, random uint64) time.Duration {
	if moved {
		// During a view change, two replicas may name each other.
		if w.moves++; w.moves > hopsMax {
			return pause.pause(w.moves-hopsMax-1, random)
		}
		return 0
	}
	if address == w.primary {
		w.notBefore = now + preferPause
	}
	w.pass(address)
	w.failures++
	if w.failures == 1 {
		return 0
	}
	return pause.pause(w.failures-2, random)
}

// tooLongAlone reports whether to leave a replica that knows no primary. It may be cut off from its group, or may
// have been removed from it without knowing.
func (w *watch) tooLongAlone(from string, now time.Duration) bool {
	if !w.isAlone {
		w.isAlone, w.alone = true, now
	}
	if now-w.alone < alonePause {
		return false
	}
	w.alone = now
	if w.primary == from {
		w.notBefore = now + preferPause // the last attempt failed
	}
	w.pass(from)
	return true
}

// pass moves on to the next address, if the given address is the current one.
func (w *watch) pass(address string) {
	if w.addresses[w.cursor%len(w.addresses)] == address {
		w.cursor = (w.cursor + 1) % len(w.addresses)
	}
}
