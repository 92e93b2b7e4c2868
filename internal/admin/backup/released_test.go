package backup

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestReleasedFeatures reads what each release wrote: a one-node cluster (d) with range placement, a pinned key, a user, a counter and a
// key with a ten-year TTL, and a full and an incremental backup of it (b).
func TestReleasedFeatures(t *testing.T) {
	for _, release := range []string{"9fa2822", "aac153e8", "3b84b0c5", "c8f2caf8", "38d56346", "ea3f11d2", "c57c087b", "d50b9eba"} {
		directory := testutil.Unpack(t, filepath.Join("testdata", release+"-features.tar.gz"))
		for name, test := range map[string]func(*testing.T, string){
			"d": testReleasedDirectories, "b": testReleasedBackup,
		} {
			testutil.RunVirtual(t, release+"/"+name, func(t *testing.T) {
				time.Sleep(time.Until(time.Date(2027, 1, 11, 0, 0, 0, 0, time.UTC))) // after the archives were made
				test(t, filepath.Join(directory, name))
			})
		}
	}
}

// testReleasedDirectories opens the directories twice, so that what this version wrote into them is read too.
func testReleasedDirectories(t *testing.T, directory string) {
	files, err := filepath.Glob(filepath.Join(directory, "*", "node.toml"))
	require.NoError(t, err)
	for range 2 {
		var configs []*config.NodeConfig
		for _, file := range files {
			config, err := config.ReadNodeConfig(file)
			require.NoError(t, err)
			configs = append(configs, config)
		}
		network := memnet.New()
		running, err := server.StartReplicas(configs, server.NodeOptions{Network: network})
		require.NoError(t, err)
		addresses, dial := []string{configs[0].Address()}, server.DialThrough(network, "")
		c, err := clerk.Dial(within(t), clerk.Options{Coordinators: addresses, DialOptions: dial})
		require.NoError(t, err)
		requireReleasedKeys(t, c)
		require.Equal(t, []uint32{1, 2, 1}, []uint32{c.ShardOf("apple"), c.ShardOf("session"), c.ShardOf("settings")}, "ranges and the pin")
		require.NoError(t, c.Put(within(t), "apple", []byte("1")))
		router, err := route.Open(within(t), route.Options{Coordinators: addresses, Dial: dial})
		require.NoError(t, err)
		response, err := router.Do(within(t), route.Call{Request: &pb.Request{Body: &pb.Request_Users{Users: &pb.UsersRequest{}}}, Resend: true})
		require.NoError(t, err)
		require.Len(t, response.GetUsers().GetUsers(), 1)
		require.Equal(t, "alice", response.GetUsers().GetUsers()[0].GetName())
		require.NoError(t, errors.Join(router.Close(), c.Close(), running.Close()))
	}
}

func testReleasedBackup(t *testing.T, directory string) {
	into := target(t, cluster.Options{Coordinators: 1, Replicas: 1})
	_, err := into.restore(t, NewDirectory(directory))
	require.NoError(t, err)
	requireReleasedKeys(t, into.clerk)
}

func requireReleasedKeys(t *testing.T, c *clerk.Clerk) {
	t.Helper()
	const year = 365 * 24 * time.Hour
	values, expiries := map[string]string{}, map[string]int{}
	require.NoError(t, scan(within(t), c, clerk.Range{}, false, func(object clerk.Object) error {
		values[object.OID] = string(object.Value)
		if object.Expires != 0 {
			left := time.Until(time.UnixMilli(int64(object.Expires.Millis())))
			expiries[object.OID] = int(left.Round(year) / year)
		}
		return nil
	}))
	require.Equal(t, map[string]string{"apple": "1", "zebra": "2", "count": "12", "settings": "4", "late": "l", "session": "s"}, values)
	require.Equal(t, map[string]int{"session": 10}, expiries, "years left")
}
