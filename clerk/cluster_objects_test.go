package clerk_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/txn"
)

// testCopyWithExpiry: a key's value and expiry can be read and written back, which preserves the expiry to the
// millisecond.
func testCopyWithExpiry(t *testing.T, c *cluster.Cluster) {
	connected := clustertest.Clerk(t, c)
	require.NoError(t, connected.Put(within(t), "objects/old", []byte("old")))
	require.NoError(t, connected.PutFor(within(t), "objects/short", []byte("short"), time.Hour))
	var found map[string]clerk.Object
	read := func(s *clerk.Snapshot) (err error) {
		found, err = s.Objects(within(t), "objects/short", "objects/old", "objects/none", "objects/old", "objects/copy", "objects/over")
		return err
	}
	require.NoError(t, connected.View(within(t), read))
	require.Len(t, found, 2)
	old, short := found["objects/old"], found["objects/short"]
	require.Equal(t, "old", string(old.Value))
	require.Zero(t, old.Expires)
	require.Equal(t, short.Version+txn.TimestampAt(uint64(time.Hour.Milliseconds())), short.Expires)

	require.NoError(t, connected.Update(within(t), func(tx *clerk.Txn) error {
		return errors.Join(tx.PutUntil("objects/copy", short.Value, short.Expires), tx.PutUntil("objects/over", nil, short.Version),
			tx.PutUntil("objects/for ever", nil, short.Expires), tx.Put("objects/for ever", nil))
	}))
	time.Sleep(2 * time.Millisecond)
	require.NoError(t, connected.View(within(t), read))
	require.Equal(t, short.Expires.Millis(), found["objects/copy"].Expires.Millis())
	require.NotContains(t, found, "objects/over", "the expiry had already passed")

	seen := map[string]string{}
	require.NoError(t, connected.View(within(t), func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(within(t), clerk.Prefix("objects/"), clerk.ScanOptions{ChangedSince: old.Version}) {
			require.NoError(t, err)
			if seen[object.OID] = string(object.Value); object.OID == "objects/for ever" {
				require.Zero(t, object.Expires)
			}
		}
		return nil
	}))
	require.Equal(t, map[string]string{"objects/copy": "short", "objects/for ever": "", "objects/old": "", "objects/short": "short"}, seen)
	require.ErrorIs(t, connected.Update(within(t), func(tx *clerk.Txn) error { return tx.PutUntil("objects/x", nil, 0) }), clerk.ErrExpiry)
}
