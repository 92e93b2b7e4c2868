package clerk_test

import (
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/viewline/viewline/clerk"
)

// A team has at most two members. Each joining transaction scans the members, so two concurrent ones cannot both take
// the last position.
func ExampleTxn_Scan() {
	ctx, c, end := exampleCluster()
	defer end()
	full := errors.New("the team is full")
	join := func(name string) error {
		return c.Update(ctx, func(tx *clerk.Txn) error {
			members := 0
			for _, err := range tx.Scan(ctx, clerk.Prefix("team/"), clerk.ScanOptions{KeysOnly: true}) {
				if err != nil {
					return err
				}
				members++
			}
			if members == 2 {
				return full
			}
			return tx.Put("team/"+name, nil)
		})
	}
	fmt.Println(join("alice"), join("bob"))
	fmt.Println(join("carol"))
	// Output:
	// <nil> <nil>
	// the team is full
}

// AddWithin decrements the stock only if it stays non-negative.
func ExampleClerk_AddWithin() {
	ctx, c, end := exampleCluster()
	defer end()
	fmt.Println(c.Add(ctx, "stock", 5))
	fmt.Println(c.AddWithin(ctx, "stock", -3, 0, 100))
	_, err := c.AddWithin(ctx, "stock", -3, 0, 100)
	fmt.Println(errors.Is(err, clerk.ErrBounds), err)
	// Output:
	// <nil>
	// 2 <nil>
	// true clerk: out of bounds: "stock" would become -1, outside the range 0 to 100
}

// A session is moved to another key and keeps its expiry.
func ExampleTxn_PutUntil() {
	ctx, c, end := exampleCluster()
	defer end()
	if err := c.PutFor(ctx, "session/7", []byte("alice"), time.Hour); err != nil {
		log.Fatal(err)
	}
	find := func(oid string) (object clerk.Object) {
		err := c.View(ctx, func(s *clerk.Snapshot) error {
			objects, err := s.Objects(ctx, oid)
			object = objects[oid]
			return err
		})
		if err != nil {
			log.Fatal(err)
		}
		return object
	}
	old := find("session/7")
	err := c.Update(ctx, func(tx *clerk.Txn) error {
		return errors.Join(tx.Expect(old.OID, old.Value), tx.Delete(old.OID), tx.PutUntil("session/8", old.Value, old.Expires))
	})
	fmt.Println(err, find("session/8").Expires.Millis() == old.Expires.Millis())
	// Output: <nil> true
}

// A program reads its configuration again when it changes.
func ExampleKey() {
	ctx, c, end := exampleCluster()
	defer end()
	colour, err := clerk.Do(ctx, c, func(tx *clerk.Txn) (*clerk.Txn, error) { return tx, tx.Put("colour", []byte("red")) })
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(c.Put(ctx, "colours", nil), c.Put(ctx, "colour", []byte("blue"))); err != nil {
		log.Fatal(err)
	}
	for event, err := range c.Watch(ctx, colour.Timestamp(), clerk.WatchOptions{}, clerk.Key("colour")) {
		fmt.Printf("%s is %s %v\n", event.OID, event.Bytes, err)
		break // a real program would continue
	}
	// Output: colour is blue <nil>
}

// GetLatest reads one key without fetching a timestamp.
func ExampleClerk_GetLatest() {
	ctx, c, end := exampleCluster()
	defer end()
	if err := c.Put(ctx, "motd", []byte("hello")); err != nil {
		fmt.Println(err)
	}
	value, err := c.GetLatest(ctx, "motd")
	fmt.Println(string(value), err)
	// Output: hello <nil>
}

// Objects returns versions, so that a replica of the data can later detect which keys have changed.
func ExampleSnapshot_Objects() {
	ctx, c, end := exampleCluster()
	defer end()
	if err := c.PutFor(ctx, "session/7", []byte("alice"), time.Hour); err != nil {
		fmt.Println(err)
	}
	err := c.View(ctx, func(s *clerk.Snapshot) error {
		found, err := s.Objects(ctx, "session/7", "session/8")
		session := found["session/7"]
		fmt.Println(len(found), string(session.Value), session.Version > 0, session.Expires > session.Version)
		return err
	})
	fmt.Println(err)
	// Output:
	// 1 alice true true
	// <nil>
}
