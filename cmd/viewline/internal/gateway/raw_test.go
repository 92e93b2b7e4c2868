package gateway

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
)

func TestWritesToATreeMustBeRaw(t *testing.T) {
	onBackends(t, 1, func(t *testing.T, f *fixture) {
		const key = "tree/t/v/root/a"
		f.do(200, "PUT", "/v1/keys/"+key, "ordinary", "Idempotency-Key: before")
		nodes, err := tree.New(clustertest.Clerk(t, f.cluster), "t")
		require.NoError(t, err)
		_, err = nodes.Create(t.Context(), "/a", nil)
		require.NoError(t, err)
		stored := f.get(key)
		f.do(200, "PUT", "/v1/keys/"+key, "ordinary", "Idempotency-Key: before") // a replay
		f.do(422, "PUT", "/v1/keys/"+key, "x")
		f.do(422, "DELETE", "/v1/keys/"+key+"?raw=false", "")
		f.do(400, "DELETE", "/v1/keys/"+key+"?raw=perhaps", "")
		for i, write := range []string{
			`"op": "append", "key": "` + key + `", "value": "x"`, `"op": "delete_range", "prefix": "tree/t/v/"`,
			`"op": "delete_range", "from": "tree/t/f", "to": ""`,
		} {
			r := f.commit(422, `{"writes": [{"op": "put", "key": "a", "value": ""}, {`+write+`}]}`,
				fmt.Sprint("Idempotency-Key: ", i))
			require.Equal(t, []string{"operation_failed", "not_applied", key, stored},
				[]string{r.field("code"), r.field("outcome"), r.field("key"), r.field("value")})
		}
		f.do(404, "GET", "/v1/keys/a", "")
		require.Equal(t, stored, f.get(key))

		f.do(200, "PUT", "/v1/keys/"+key+"?raw=true", "x")
		f.commit(200, `{"raw": true, "writes": [{"op": "append", "key": "`+key+`", "value": "y"}]}`)
		require.Equal(t, "xy", f.get(key))
		f.commit(200, `{"writes": [{"op": "delete_range", "prefix": "tree/t/"}]}`)
		f.do(404, "GET", "/v1/keys/"+key, "")
	})
}

func TestUserWhoCannotReadTheSchemaMayWriteRows(t *testing.T) {
	options := cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, TLS: true}
	clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
		definition := table.Definition{Name: "t", Key: []string{"ID"}}
		_, err := table.Open[struct{ ID int }](t.Context(), clustertest.Clerk(t, c), definition)
		require.NoError(t, err)
		rows, err := keys.Pack("table", "t", "row")
		require.NoError(t, err)
		alice, bob := setUser(t, c, "alice", "aa", rows), setUser(t, c, "bob", "bb", "")
		time.Sleep(grants.ValidMillis * time.Millisecond)
		f, path := serve(t, c, Options{Clerk: c.ClerkOptions()}), "/v1/keys?key="+url.QueryEscape(rows+"\x14")
		f.do(200, "PUT", path, `{"ID":0}`, alice)
		f.do(422, "PUT", path, `{"ID":0}`, bob)
	})
}
