package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/keys"
)

// settle stores a person's city, and updates the city index in the same transaction.
func settle(ctx context.Context, c *clerk.Clerk, name, city string) error {
	return c.Update(ctx, func(tx *clerk.Txn) error {
		person, err := keys.Pack("person", name)
		if err != nil {
			return err
		}
		before, err := tx.Get(ctx, person)
		if err != nil && !errors.Is(err, clerk.ErrNotFound) {
			return err
		}
		old, errOld := keys.Pack("by city", string(before), name)
		now, errNow := keys.Pack("by city", city, name)
		if err := errors.Join(errOld, errNow); err != nil {
			return err
		}
		return errors.Join(tx.Delete(old), tx.Put(now, nil), tx.Put(person, []byte(city)))
	})
}

// Example_index finds people by their city.
func Example_index() {
	ctx, c, end := exampleCluster()
	defer end()
	if err := errors.Join(settle(ctx, c, "ann", "Rome"), settle(ctx, c, "bob", "Rome"), settle(ctx, c, "ann", "Oslo")); err != nil {
		log.Fatal(err)
	}
	rome, err := keys.Prefix("by city", "Rome")
	if err != nil {
		log.Fatal(err)
	}
	err = c.View(ctx, func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(ctx, rome, clerk.ScanOptions{KeysOnly: true}) {
			if err != nil {
				return err
			}
			tuple, err := keys.Unpack(object.OID)
			if err != nil {
				return err
			}
			fmt.Println(tuple[2])
		}
		return nil
	})
	fmt.Println(err)
	// Output:
	// bob
	// <nil>
}
