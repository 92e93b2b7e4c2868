package tree

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// EventKind is what happened at a path.
type EventKind string

// The kinds of events. A rename is a Removed at the old path and a Created at the new one.
const (
	// Created means that a node is at the path that was not there before. It may have children already.
	Created EventKind = "created"
	// Changed means that the node's value was set.
	Changed EventKind = "changed"
	// Removed means that the node is no longer at the path, and neither are its descendants.
	Removed EventKind = "removed"
	// Progress is a progress notification, which has only a Mark.
	Progress EventKind = "progress"
)

// Event is the net effect of one transaction, or of an expiry, on one path.
type Event struct {
	Kind EventKind
	// Node is the node after the change. For Removed it has only the Path.
	Node
	// Timestamp is the position of the change in the serial order, for clerk.Clerk.ViewAt.
	Timestamp txn.Timestamp
	// Mark is where to resume: with this event, all changes up to it have been returned.
	Mark txn.Timestamp
}

// WatchOptions configure a watch. The zero value watches one node from now on.
type WatchOptions struct {
	// After starts the watch above this timestamp: that of a snapshot, or the last Event.Mark. With 0, the loop sees
	// every transaction that begins after Watch has returned.
	After txn.Timestamp
	// Children also watches the node's children, but no deeper descendants.
	Children bool
	// Marks enables Progress events, and StallTimeout limits a stall; see clerk.WatchOptions.
	Marks        bool
	StallTimeout time.Duration
}

// Watch streams the changes at a path, exactly once and in serial order, until ctx ends. The node need not exist.
//
// The watch follows the path, not the node. When a rename or RemoveAll of the node or an ancestor takes the node away,
// there is one Removed event, and none for its children. When a rename brings a node to the path, there is one Created
// event; list its children at the event's Timestamp. Renewals of sessions cause no events.
//
// An error ends the iteration. It is ErrMalformed or one of the errors of clerk.Clerk.Watch.
func (t *Tree) Watch(ctx context.Context, path string, options WatchOptions) iter.Seq2[Event, error] {
	parsed, err := parse(path)
	if err == nil && options.After == 0 {
		options.After, err = clerk.DoView(ctx, t.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) { return s.Timestamp(), nil })
	}
	return iterate(func(visit func(Event) error) error {
		if err != nil {
			return err
		}
		w := &watcher{tree: t, path: parsed, options: options, visit: visit, mark: options.After}
		var err error
		w.current, err = w.resolve(ctx, w.mark)
		for err == nil {
			err = w.follow(ctx)
		}
		return err
	})
}

// watcher is the state of one watch.
type watcher struct {
	tree    *Tree
	path    names
	options WatchOptions
	visit   func(Event) error

	mark    txn.Timestamp // all changes up to it have been returned
	current *resolved     // the path at the mark
}

// changeSet has the last change of each key at one timestamp.
type changeSet map[string]clerk.Value

func (w *watcher) resolve(ctx context.Context, at txn.Timestamp) (found *resolved, err error) {
	err = w.tree.clerk.ViewAt(ctx, at, func(s *clerk.Snapshot) (err error) {
		found, err = w.tree.lookup(ctx, s, w.path, withRecord)
		return err
	})
	return found, err
}

// ranges returns the keys that determine the events while the path resolves as it does now.
func (w *watcher) ranges() (ranges []clerk.Range) {
	keys := w.tree.keys
	for _, at := range w.current.chain {
		ranges = append(ranges, clerk.Key(keys.entry(at)))
	}
	if !w.current.exists() {
		return ranges
	}
	ranges = append(ranges, clerk.Key(w.recordKey()))
	if w.options.Children {
		ranges = append(ranges, keys.entries(w.current.node.id), keys.records(w.current.node.id))
	}
	return ranges
}

// recordKey returns the key of the node's record. The root has none, so its key is one that is never written.
func (w *watcher) recordKey() string {
	if len(w.path) == 0 {
		return w.tree.keys.record(rootID)
	}
	return w.tree.keys.record(w.current.location())
}

// follow delivers events until the path resolves to other keys, and then returns nil.
func (w *watcher) follow(ctx context.Context) error {
	options := clerk.WatchOptions{Marks: true, StallTimeout: w.options.StallTimeout}
	pending, at := changeSet{}, txn.Timestamp(0)
	// flush delivers the pending changes once they are known to be complete.
	flush := func(complete bool) (moved bool, err error) {
		if complete && len(pending) > 0 {
			moved, err = w.deliver(ctx, at, pending)
			clear(pending)
		}
		return moved, err
	}
	for event, err := range w.tree.clerk.Watch(ctx, w.mark, options, w.ranges()...) {
		if err != nil {
			return err
		}
		if event.OID != "" {
			if moved, err := flush(event.Timestamp > at); moved || err != nil {
				return err
			}
			pending[event.OID], at = event.Value, event.Timestamp
		}
		if moved, err := flush(event.Mark >= at); moved || err != nil {
			return err
		}
		w.mark = max(w.mark, event.Mark)
		if event.OID == "" && w.options.Marks {
			if err := w.visit(Event{Kind: Progress, Mark: w.mark}); err != nil {
				return err
			}
		}
	}
	return ctxerr.Cause(ctx)
}

// deliver returns the events of one timestamp to the caller, and reports whether an entry on the path has changed.
func (w *watcher) deliver(ctx context.Context, at txn.Timestamp, changes changeSet) (moved bool, err error) {
	before := w.current.node
	moved = slices.ContainsFunc(w.current.chain, func(at location) bool {
		change, changed := changes[w.tree.keys.entry(at)]
		return changed && !isRenewal(change)
	})
	if moved {
		w.current, err = w.resolve(ctx, at)
	} else if change, changed := changes[w.recordKey()]; changed {
		w.current.node, err = recordAfter(w.recordKey(), change)
	}
	if err != nil {
		return false, err
	}
	events := nodeEvents(w.path.String(), before, w.current.node)
	if w.current.exists() && before.id == w.current.node.id {
		children, err := w.childEvents(ctx, at, changes)
		if err != nil {
			return false, err
		}
		events = append(events, children...)
	}
	for i, event := range events {
		event.Timestamp, event.Mark = at, w.mark
		if i == len(events)-1 {
			event.Mark = at
		}
		if err := w.visit(event); err != nil {
			return false, err
		}
	}
	w.mark = at
	return moved, nil
}

// recordAfter returns the record that a change leaves, which is empty if the key was deleted or has expired.
func recordAfter(key string, change clerk.Value) (record, error) {
	if !change.Present {
		return record{}, nil
	}
	return decodeRecord(key, change.Bytes)
}

// isRenewal reports whether a change of an entry only extends its expiry.
func isRenewal(change clerk.Value) bool {
	e, err := decodeEntry("", change.Bytes)
	return err == nil && e.renewed
}

// nodeEvents compares two states of a path.
func nodeEvents(path string, before, after record) (events []Event) {
	if before.id != "" && before.id != after.id {
		events = append(events, Event{Kind: Removed, Node: Node{Path: path}})
	}
	if after.id != "" && before.id != after.id {
		events = append(events, Event{Kind: Created, Node: after.node(path)})
	}
	if before.id == after.id && before.revision != after.revision {
		events = append(events, Event{Kind: Changed, Node: after.node(path)})
	}
	return events
}

// childEvents returns the net effect of one timestamp's changes on each child. A watch keeps no state for each child,
// so it reads the previous state of those that were created, removed or renamed.
//
// A restore or an import writes the two keys of an ephemeral node in different transactions, so that they expire up to
// a millisecond apart. The node is removed with the first of them.
func (w *watcher) childEvents(ctx context.Context, at txn.Timestamp, changes changeSet) (events []Event, err error) {
	keys, parent := w.tree.keys, w.current.node.id
	var changed []location
	for key, change := range changes {
		if keys.records(parent).Contains(key) || keys.entries(parent).Contains(key) && !change.Present {
			changed = append(changed, locate(parent, lastName(key)))
		}
	}
	slices.Sort(changed)
	changed = slices.DeleteFunc(slices.Compact(changed), func(child location) bool {
		return isRenewal(changes[keys.entry(child)])
	})
	relinked := slices.DeleteFunc(slices.Clone(changed), func(child location) bool {
		_, linked := changes[keys.entry(child)]
		return !linked && changes[keys.record(child)].Present
	})
	previous, err := w.readPrevious(ctx, at, relinked, changes)
	if err != nil {
		return nil, err
	}
	for _, child := range changed {
		after, err := recordAfter(keys.record(child), changes[keys.record(child)])
		if err != nil {
			return nil, err
		}
		before, linked := previous[child]
		if !linked { // only its value was set
			before.id = after.id
		}
		events = append(events, nodeEvents(join(w.path.String(), lastName(string(child))), before, after)...)
	}
	return events, nil
}

// previousBatch is the number of entries that readPrevious reads at once.
const previousBatch = 1000

// readPrevious returns the children as they were just before a timestamp. It reads a child's record only if the child
// is there both before and after, so that the revisions can be compared, or if the record may have expired.
func (w *watcher) readPrevious(
	ctx context.Context, at txn.Timestamp, children []location, changes changeSet,
) (map[location]record, error) {
	keys, previous := w.tree.keys, map[location]record{}
	if len(children) == 0 {
		return previous, nil
	}
	return previous, w.tree.clerk.ViewAt(ctx, at-1, func(s *clerk.Snapshot) error {
		for batch := range slices.Chunk(children, previousBatch) {
			entries := make([]string, len(batch))
			for i, child := range batch {
				entries[i] = keys.entry(child)
			}
			values, err := s.GetMulti(ctx, entries...)
			for i := 0; i < len(batch) && err == nil; i++ {
				previous[batch[i]], err = keys.previousNode(ctx, s, batch[i], values[i], changes[entries[i]])
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// previousNode returns the node that a location had in a snapshot, given its entry then and now.
func (k keyspace) previousNode(
	ctx context.Context, s *clerk.Snapshot, at location, then, now clerk.Value,
) (record, error) {
	if !then.Present {
		return record{}, nil
	}
	e, err := decodeEntry(k.entry(at), then.Bytes)
	mayHaveExpired := e.session != "" && e.expires.Millis() <= s.Timestamp().Millis()
	if err != nil || !mayHaveExpired && !bytes.HasPrefix(now.Bytes, []byte(e.id)) {
		return record{entry: e}, err
	}
	data, err := s.Get(ctx, k.record(at))
	if mayHaveExpired && errors.Is(err, clerk.ErrNotFound) {
		return record{}, nil
	}
	if err != nil {
		return record{}, err
	}
	node, err := decodeRecord(k.record(at), data)
	node.value = nil
	return node, err
}
