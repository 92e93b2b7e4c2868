package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/viewline/viewline/clerk"
)

const incrementWritersMax = 16

// increment holds the options of the command `increment KEY WRITERS [occ]`, which makes a key hot: each writer adds 1
// to it in a concurrent call of Update. With occ, the calls do not use wait queues.
type increment struct {
	writers     int
	concurrency clerk.Concurrency
}

// parseIncrement parses the words after the verb.
func parseIncrement(words []string) (key string, parsed increment, _ error) {
	if len(words) == 3 && words[2] == "occ" {
		words, parsed.concurrency = words[:2], clerk.Optimistic
	}
	if len(words) == 2 {
		parsed.writers, _ = strconv.Atoi(words[1]) // out of range after an error
	}
	if parsed.writers < 1 || parsed.writers > incrementWritersMax {
		return "", parsed, fmt.Errorf(
			"the form is increment KEY WRITERS [occ], with 1 to %d writers", incrementWritersMax)
	}
	return words[0], parsed, nil
}

// executeIncrement returns when all writers have.
func (s *scriptedClerk) executeIncrement(client *clerk.Clerk, c *command) (_ string, failure error) {
	ctx, process := context.Background(), s.machine.Process()
	began, runs, returned := s.micros(), 0, 0
	for range c.writers {
		process.Go(func() {
			err := client.Update(ctx, func(tx *clerk.Txn) error {
				runs++
				return incrementKey(ctx, tx, c.OID)
			})
			failure, returned = cmp.Or(failure, err), returned+1
		})
	}
	process.Block(func() bool { return returned == c.writers })
	return fmt.Sprintf("COMMITTED in %d ms, retries: %d", (s.micros()-began)/1000, runs-c.writers), failure
}

func incrementKey(ctx context.Context, tx *clerk.Txn, key string) error {
	value, err := tx.GetForUpdate(ctx, key)
	if err != nil && !errors.Is(err, clerk.ErrNotFound) {
		return err
	}
	number, err := strconv.ParseInt(cmp.Or(string(value), "0"), 10, 32)
	if err != nil {
		return fmt.Errorf("the value %q is not a 32-bit integer", value)
	}
	return tx.Put(key, strconv.AppendInt(nil, number+1, 10))
}
