package history

import "github.com/viewline/viewline/txn"

// prefetchedMillisMax is the age that a prefetched timestamp is assumed to have at most. Clerks use one for 100 ms.
const prefetchedMillisMax = 1000

// AdmitPrefetched is Admit for an attempt whose timestamp was issued before its caller asked to commit. Transactions with later
// timestamps may have finished in between. The attempt is refused if one of them writes a key that it reads or writes, so that it
// has the same effect as with a timestamp issued at the commit.
func (p *Primary) AdmitPrefetched(t *txn.Transaction, onePhase bool) (verdict txn.Verdict, admitted bool) {
	return p.admit(t, onePhase, true)
}

// checkPrefetched finds the keys of a transaction that another one writes with a later timestamp, or that may have expired
// since. An Add, Max or Min is not overtaken by operations of its own kind, because their order makes no difference.
func (p *Primary) checkPrefetched(t *txn.Transaction) (found refusal) {
	for i := range t.Reads {
		if p.hasWriteAbove(t, t.Reads[i].OID, func(txn.WriteKind) bool { return true }) {
			found.add(txn.NeedsNewerTimestamp, t.Reads[i].OID, txn.Attempt{})
		}
	}
	if found.reason != txn.ReasonNone {
		return found
	}
	for i := range t.Writes {
		own := t.Writes[i].Kind
		ordered := func(other txn.WriteKind) bool {
			return other != own || own != txn.Add && own != txn.Max && own != txn.Min
		}
		if p.hasWriteAbove(t, t.Writes[i].OID, ordered) || isAtomicOp(own) && p.expiresSoon(t, t.Writes[i].OID) {
			found.add(txn.NeedsNewerTimestamp, t.Writes[i].OID, txn.Attempt{})
		}
	}
	return found
}

// expiresSoon reports whether the value below t's write may have expired when its caller asked to commit.
func (p *Primary) expiresSoon(t *txn.Transaction, oid string) bool {
	below := p.proposedVersion(oid, t.TS, t.ID, false)
	return below.expiry() > t.TS && below.expiry().Before(prefetchedMillisMax) <= t.TS
}
