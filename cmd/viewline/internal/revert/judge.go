package revert

import (
	"bytes"

	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/txn"
)

// value is the state of a key. The zero value is that of an absent key.
type value struct {
	present bool
	bytes   []byte
	expires txn.Timestamp // 0: never
	// revisionBytes is the length of the revision with which the record of a tree's node begins.
	revisionBytes int
}

// valueOf returns the state of a key that exists.
func valueOf(key string, content []byte, expires txn.Timestamp) value {
	return value{true, content, expires, len(content) - len(linked.Content(key, content))}
}

// equals compares expiries by the millisecond, because a write cannot set them more precisely. It ignores the
// revision of a node, which a revert does not restore.
func (v value) equals(other value) bool {
	return v.present == other.present && v.expires.Millis() == other.expires.Millis() &&
		bytes.Equal(v.bytes[v.revisionBytes:], other.bytes[other.revisionBytes:])
}

func (v value) hasExpired(now txn.Timestamp) bool {
	return v.expires != 0 && v.expires.Millis() <= now.Millis()
}

// change is a key whose old state differs from its state when the revert began.
type change struct {
	key          string
	old, current value
	// isExcluded tells the plan of Mode.OnlyMissing not to create the key.
	isExcluded bool
}

// Action is what a revert does to a key.
type Action string

// The actions.
const (
	Create  Action = "create"
	Replace Action = "replace"
	Delete  Action = "delete"
)

func (c change) action() Action {
	switch {
	case !c.current.present:
		return Create
	case !c.old.present:
		return Delete
	default:
		return Replace
	}
}

// observation is what a transaction has found at a key.
type observation struct {
	value
	// version is the timestamp of its last write, deletion or expiry, or 0 if none is known.
	version txn.Timestamp
}

// shows reports whether the key has a value, or may have had it until it expired.
func (o observation) shows(v value, now txn.Timestamp) bool {
	return o.equals(v) || (!o.present && v.hasExpired(now))
}

// verdict is the decision about one key.
type verdict uint8

const (
	verdictChanged    verdict = iota // another writer has changed it
	verdictReverted                  // it already has its old state
	verdictWrite                     // it is unchanged
	verdictUnverified                // it is still absent, and is written although a deletion may have been missed
)

// stage is how far a revert has come with a key.
type stage uint8

const (
	stageUnplanned stage = iota // it had its old state when the revert began
	stagePending
	stageInDoubt // a transaction with an unknown outcome has covered it
	stageDone
	stageLeft // to another writer
)

// entry is any selected key.
type entry struct {
	change
	stage stage
}

// judge decides which keys other writers have changed, and which keys of a batch to write.
type judge struct {
	began, now txn.Timestamp
	gap        bool // deletions since began may be unknown
	// inDoubt is the number of keys, from the first, that an earlier transaction with an unknown outcome has covered.
	inDoubt int
	// allKeys, inverted and keepRenewed are as in the state.
	allKeys, inverted, keepRenewed bool
}

func (j judge) verdicts(batch []change, found []observation) []verdict {
	verdicts := make([]verdict, len(batch))
	hasCommitted := false
	for i, c := range batch {
		verdicts[i] = j.verdict(c, found[i], i < j.inDoubt)
		if verdicts[i] == verdictReverted && found[i].present && found[i].version > j.began {
			hasCommitted = true
		}
	}
	// If the earlier transaction has written one key, it has created the absent ones too, so they were deleted again.
	for i := range verdicts {
		if hasCommitted && i < j.inDoubt && verdicts[i] == verdictUnverified { // rule: CommittedInDoubt
			verdicts[i] = verdictChanged
		}
	}
	return verdicts
}

func (j judge) verdict(c change, found observation, inDoubt bool) verdict {
	// The end of a time to live is no writer's change: the mistake may have been to set it.
	hasOnlyExpired := !found.present && c.current.expires != 0 && found.version.Millis() == c.current.expires.Millis()
	isUntouched := j.isUntouched(found) || hasOnlyExpired
	switch {
	case found.shows(c.old, j.now) && (isUntouched || inDoubt):
		return verdictReverted
	case !isUntouched:
		return verdictChanged
	case !found.shows(c.current, j.now): // rule: PlannedValue
		return verdictChanged
	case found.version == 0 && j.gap:
		return verdictUnverified
	default:
		return verdictWrite
	}
}

func (j judge) isUntouched(found observation) bool {
	return found.version <= j.began // rule: NoLaterVersion (true)
}

// keeps reports whether a key stays as it is, because its old expiry has passed.
func (j judge) keeps(c change) bool {
	return j.keepRenewed && c.old.hasExpired(j.now) // rule: KeepRenewed
}

// hasDrifted reports whether a key is not as the revert has found or left it. It needs no history, because it ignores
// how an absent key became absent.
func (j judge) hasDrifted(e entry, found observation) bool {
	isUntouched := !found.present || j.isUntouched(found)
	isCurrent := isUntouched && found.shows(e.current, j.now)
	isOld := found.shows(e.old, j.now)
	switch e.stage {
	case stageUnplanned:
		return !isUntouched || (j.allKeys && !isCurrent) // rule: UnplannedKeys
	case stagePending:
		return !isCurrent && !(j.inverted && isUntouched && isOld) // rule: PendingKeys
	case stageInDoubt:
		return !isCurrent && !isOld // rule: KeysInDoubt
	default:
		return !isOld && !(isCurrent && j.keeps(e.change)) // rule: FinishedKeys
	}
}
