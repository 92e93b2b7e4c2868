package chaos

import (
	"errors"

	"github.com/viewline/viewline/internal/testkit/faultproxy"
)

// linkEffects counts the effects of link faults since the last heal.
type linkEffects struct {
	// packets were dropped between namespaces. The proxies count the rest: discarded and corrupted bytes, held and
	// delayed chunks, and connections that were reset or half-closed.
	packets, discarded, corrupted, held, delayed, broken uint64
}

// dropped returns the effect of a partition, with its unit.
func (h linkEffects) dropped() (uint64, string) {
	if h.packets > 0 {
		return h.packets, "packets were dropped"
	}
	return h.discarded, "bytes were discarded"
}

func (n *network) effects() (linkEffects, error) {
	now := n.counts()
	h := linkEffects{
		discarded: now.Discarded - n.countsAtHeal.Discarded, corrupted: now.Corrupted - n.countsAtHeal.Corrupted, held: now.Held - n.countsAtHeal.Held,
		delayed: now.Delayed - n.countsAtHeal.Delayed, broken: now.Cut + now.HalfClosed - n.countsAtHeal.Cut - n.countsAtHeal.HalfClosed,
	}
	var err error
	if n.namespaces != nil {
		h.packets, err = n.namespaces.Dropped()
	}
	return h, err
}

func (n *network) counts() faultproxy.Counts {
	n.mu.Lock()
	defer n.mu.Unlock()
	total := n.removedCounts
	for _, proxy := range n.links {
		total = total.Plus(proxy.Counts())
	}
	return total
}

// heal ends all link faults.
func (n *network) heal() error {
	for _, l := range n.all() {
		n.set(l, faultproxy.Conditions{})
	}
	n.countsAtHeal = n.counts()
	if n.namespaces == nil {
		return nil
	}
	_, err := n.namespaces.Heal()
	return err
}

func (n *network) close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var err error
	for _, proxy := range n.links {
		err = errors.Join(err, proxy.Close())
	}
	if n.namespaces != nil {
		err = errors.Join(err, n.namespaces.Close())
	}
	return err
}
