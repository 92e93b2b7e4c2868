package clerk_test

import (
	"context"
	"fmt"
	"log"
	"sync"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// watchCache is a copy of a range of keys that serves linearizable reads.
type watchCache struct {
	clerk *clerk.Clerk
	keys  clerk.Range

	mu       sync.Mutex
	values   map[string][]byte // as of mark
	mark     txn.Timestamp
	err      error         // why the cache has stopped
	advanced chan struct{} // closed and replaced at each change of mark or err
}

func newWatchCache(c *clerk.Clerk, keys clerk.Range) *watchCache {
	return &watchCache{clerk: c, keys: keys, values: map[string][]byte{}, advanced: make(chan struct{})}
}

// follow loads the keys, and applies their changes until ctx ends or the watch fails.
func (c *watchCache) follow(ctx context.Context) {
	var pending []clerk.Event
	after, err := clerk.DoView(ctx, c.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) {
		for object, err := range s.Scan(ctx, c.keys, clerk.ScanOptions{}) {
			if err != nil {
				return 0, err
			}
			value := clerk.Value{Present: true, Bytes: object.Value}
			pending = append(pending, clerk.Event{OID: object.OID, Value: value})
		}
		return s.Timestamp(), nil
	})
	pending = c.apply(pending, after, err)
	if err != nil {
		return
	}
	for event, err := range c.clerk.Watch(ctx, after, clerk.WatchOptions{Marks: true}, c.keys) {
		if event.OID != "" {
			pending = append(pending, event)
		}
		pending = c.apply(pending, event.Mark, err)
	}
}

// apply installs the changes up to a mark, so that no read sees a part of a transaction. It returns the others.
func (c *watchCache) apply(changes []clerk.Event, mark txn.Timestamp, err error) []clerk.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; len(changes) > 0 && changes[0].Timestamp <= mark; changes = changes[1:] {
		if change := changes[0]; change.Present {
			c.values[change.OID] = change.Bytes
		} else {
			delete(c.values, change.OID)
		}
	}
	c.mark = mark
	c.err = err
	close(c.advanced)
	c.advanced = make(chan struct{})
	return changes
}

// get returns the current value of a key, or nil.
func (c *watchCache) get(ctx context.Context, key string) ([]byte, error) {
	mark, err := c.clerk.RequestMark(ctx, c.keys)
	if err != nil {
		return nil, err
	}
	return c.getAfter(ctx, mark, key) // waits for an event with Mark >= mark
}

func (c *watchCache) getAfter(ctx context.Context, mark txn.Timestamp, key string) ([]byte, error) {
	c.mu.Lock()
	for c.mark < mark && c.err == nil {
		advanced := c.advanced
		c.mu.Unlock()
		select {
		case <-advanced:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		c.mu.Lock()
	}
	defer c.mu.Unlock()
	return c.values[key], c.err
}

// A cache that follows a watch never returns a stale value if each read waits for a requested mark.
func ExampleClerk_RequestMark() {
	ctx, c, end := exampleCluster()
	defer end()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	cache := newWatchCache(c, clerk.Prefix("pod/"))
	go cache.follow(ctx)

	for _, state := range []string{"pending", "running"} {
		if err := c.Put(ctx, "pod/1", []byte(state)); err != nil {
			log.Fatal(err)
		}
		value, err := cache.get(ctx, "pod/1")
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(string(value))
	}
	// Output:
	// pending
	// running
}
