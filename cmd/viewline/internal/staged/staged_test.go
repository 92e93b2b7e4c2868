package staged

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

type fixture struct {
	*testing.T
	ctx     context.Context
	clerk   *clerk.Clerk
	keysMax int
	omitted omit.Set
}

func runBackends(t *testing.T, test func(f *fixture)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			options := cluster.Options{Coordinators: 1, Replicas: 1, Backend: backend}
			clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
				test(&fixture{T: t, ctx: t.Context(), clerk: clustertest.Clerk(t, c), keysMax: txn.KeysMax})
			})
		})
	}
}

type file []clerk.Object

func (f *fixture) export() (all file) {
	require.NoError(f, f.clerk.View(f.ctx, func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(f.ctx, clerk.Range{}, clerk.ScanOptions{}) {
			require.NoError(f, err)
			all = append(all, clerk.Object{OID: object.OID, Value: bytes.Clone(object.Value), Expires: object.Expires})
		}
		return nil
	}))
	return all
}

// reset makes the store equal to a file.
func (f *fixture) reset(to file) {
	old := f.export()
	require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
		for _, object := range old {
			require.NoError(f, tx.Delete(object.OID))
		}
		for _, object := range to {
			require.NoError(f, tx.Put(object.OID, object.Value))
		}
		return nil
	}))
}

func (f *fixture) load(ctx context.Context, records file) error {
	held := New()
	defer held.Close()
	held.keysMax = f.keysMax
	f.omitted.Apply(held)
	for _, record := range records {
		of, isLinked := linked.Of(record.OID)
		require.True(f, isLinked)
		require.NoError(f, held.Add(of, record))
	}
	return held.Import(ctx, f.clerk, 0)
}

// only returns the records whose keys have one of some texts.
func (all file) only(parts ...string) file {
	return slices.DeleteFunc(slices.Clone(all), func(record clerk.Object) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(record.OID, part) })
	})
}

func (all file) replace(old, by string) (edited file) {
	for _, record := range all {
		record.Value = bytes.ReplaceAll(record.Value, []byte(old), []byte(by))
		edited = append(edited, record)
	}
	return edited
}

func (all file) expired() (edited file) {
	for _, record := range all {
		record.Expires = txn.TimestampAt(uint64(time.Now().Add(-time.Hour).UnixMilli()))
		edited = append(edited, record)
	}
	return edited
}

// expiring gives the records whose keys have a text an expiry in the future.
func (all file) expiring(part string) (edited file) {
	for _, record := range all {
		if strings.Contains(record.OID, part) {
			record.Expires = txn.TimestampAt(uint64(time.Now().Add(time.Hour).UnixMilli()))
		}
		edited = append(edited, record)
	}
	return edited
}

// importCase is an import into a store. It is accepted unless it has a refusal.
type importCase struct {
	name           string
	store, records file
	refusal        string
}

func (f *fixture) check(cases []importCase) {
	for _, c := range cases {
		f.reset(c.store)
		err := f.load(f.ctx, c.records)
		if c.refusal != "" {
			assert.ErrorIs(f, err, ErrInconsistent, c.name)
			assert.Regexp(f, c.refusal, err, c.name)
			assert.Equal(f, c.store, f.export(), c.name)
			continue
		}
		assert.NoError(f, err, c.name)
		want, got := map[string]string{}, map[string]string{}
		for _, record := range slices.Concat(c.store, c.records) {
			want[record.OID] = string(linked.Content(record.OID, record.Value))
			if record.Expires != 0 && int64(record.Expires.Millis()) < time.Now().UnixMilli() {
				delete(want, record.OID)
			}
		}
		for _, object := range f.export() {
			got[object.OID] = string(linked.Content(object.OID, object.Value))
		}
		assert.Equal(f, want, got, c.name)
	}
}

type user struct {
	ID    int
	Email *string
	City  string
}

// opaqueCodec is JSON, but the table does not record the names of its fields.
type opaqueCodec struct{}

func (opaqueCodec) Name() string                         { return "opaque" }
func (opaqueCodec) Marshal(row any) ([]byte, error)      { return json.Marshal(row) }
func (opaqueCodec) Unmarshal(data []byte, row any) error { return json.Unmarshal(data, row) }

func usersWith(codec table.Codec) table.Definition {
	return table.Definition{Name: "users", Key: []string{"ID"}, Codec: codec, Indexes: []table.Index{
		{Name: "email", Fields: []string{"Email"}, Unique: true}, {Name: "city", Fields: []string{"City"}},
	}}
}

// tableOf leaves only a table in the store, and returns its export.
func tableOf[R any](f *fixture, definition table.Definition, rows ...R) file {
	f.reset(nil)
	t, err := table.Open[R](f.ctx, f.clerk, definition)
	require.NoError(f, err)
	require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error { return t.PutMulti(f.ctx, tx, rows...) }))
	return f.export()
}

func TestImportOfATable(t *testing.T) {
	runBackends(t, func(f *fixture) {
		for _, codec := range []table.Codec{nil, opaqueCodec{}} {
			definition := usersWith(codec)
			ann, bob := user{1, new("ann"), "Rome"}, user{2, nil, "Oslo"}
			empty, both := tableOf[user](f, definition), tableOf(f, definition, ann, bob)
			one, moved := tableOf(f, definition, ann), tableOf(f, definition, user{1, new("ann"), "Oslo"})
			rival, other := tableOf(f, definition, user{3, new("ann"), ""}), tableOf(f, definition, user{3, new("c"), ""})
			definition.Indexes = nil
			plain, plainOther := tableOf(f, definition, ann), tableOf(f, definition, bob)
			f.check([]importCase{
				{name: "whole", records: both},
				{name: "into an empty table", store: empty, records: both},
				{name: "into another empty table", store: plain.only("schema"), records: both},
				{name: "again", store: both, records: both},
				{name: "after an interruption", store: slices.Concat(both[:1], both[4:9]), records: both},
				{name: "beside other rows", store: other, records: both},
				{name: "rows with their entries", store: other, records: one.only("row", "index")},
				{name: "rows of no index", store: plainOther, records: both.only("row")},
				{name: "last record wins", records: slices.Concat(both.replace("Rome", "Bonn"), both)},
				{name: "deleted", store: both, records: both.expired()},
				{name: "expiring rows of no index", records: plain.expiring("row")},
				{name: "expiring rows", records: both.expiring("row"), refusal: "expires, but only"},
				{name: "expiring entries", records: both.expiring("index"), refusal: "expires, but only"},
				{name: "expiring definition", records: plain.expiring("schema"), refusal: "expires, but only"},
				{name: "only rows", records: both.only("row"), refusal: "0 of the 16 copies"},
				{name: "only rows, into the table", store: empty, records: both.only("row"), refusal: `row \(1\) has no entry`},
				{name: "only entries", store: empty, records: both.only("index"), refusal: "is missing, but has an entry"},
				{name: "no entries", records: both.only("row", "schema"), refusal: "has no entry"},
				{name: "edited row", store: one, records: moved.only("row"), refusal: "differs? from its entry"},
				{name: "stale entry", store: moved, records: one, refusal: `has two entries in the index "city"`},
				{name: "duplicate", store: rival, records: one, refusal: `row \(3\) has no entry in the index "email"`},
				{name: "deleted row", store: both, records: both.only("row").expired(), refusal: "is missing"},
				{name: "other definition", store: both, records: plain, refusal: "another definition"},
				{name: "unknown index", store: plain, records: one.only("index"), refusal: "lacks the index"},
				{name: "later format", records: one.replace(`"version":1`, `"version":3`), refusal: "later release"},
			})
			for cut := 1; cut < len(one); cut++ {
				f.check([]importCase{{name: fmt.Sprint("cut ", cut), records: one[:cut], refusal: "copies"}})
			}
		}
	})
}

func TestImportComparesRowsWithTheirKeys(t *testing.T) {
	type Nested struct{ Deep string }
	type row struct {
		ID     uint64 `json:"id"`
		Signed int8   `json:",omitempty"`
		Single float32
		Double float64
		Flag   bool
		Time   time.Time `json:",omitzero"`
		Bytes  []byte
		UUID   [16]byte
		Short  [2]byte
		IP     net.IP
		Month  *time.Month
		Quoted string `json:",string"`
		Number int    `json:",string"`
		Nested `json:"nested"`
	}
	definition := table.Definition{Name: "all", Key: []string{"ID"}}
	for name := range strings.FieldsSeq("Signed Single Double Flag Time Bytes UUID Short IP Month Quoted Number Deep") {
		definition.Indexes = append(definition.Indexes, table.Index{Name: name, Fields: []string{name}})
	}
	runBackends(t, func(f *fixture) {
		whole := tableOf(f, definition, row{Double: math.Copysign(0, -1)}, row{
			math.MaxUint64, -77, 0.1, 1e300, true, time.Unix(1e9, 1), []byte("abc"),
			[16]byte{91},
			[2]byte{92},
			net.ParseIP("::1"), new(time.December), "q", 5,
			Nested{"deep"},
		})
		cases := []importCase{
			{name: "whole", records: whole},
			{name: "key", records: whole.replace(`"id":0`, `"id":1`), refusal: `has the primary key \(1\)`},
		}
		for old, by := range map[string]string{
			"-77": "-78", "0.1": "0.2", "1e+300": "1e+301", `"Flag":true`: `"Flag":false`, "2001-": "2002-", "YWJj": "YWJk",
			"[91": "[90", "[92": "[90", `"Month":12`: `"Month":null`, `"deep"`: `"other"`,
		} {
			cases = append(cases, importCase{name: old, records: whole.replace(old, by), refusal: "differs from its entry"})
		}
		f.check(cases)
	})
}

func TestImportOfAnUnfinishedIndex(t *testing.T) {
	runBackends(t, func(f *fixture) {
		definition := usersWith(nil)
		definition.Indexes = nil
		rows := []user{{ID: 999, Email: new("0")}}
		for id := range 300 {
			rows = append(rows, user{ID: id, Email: new(fmt.Sprint(id))})
		}
		added := tableOf(f, definition, user{ID: 1000, Email: new("new")}).only("row")
		tableOf(f, definition, rows...)
		users, err := table.Open[user](f.ctx, f.clerk, usersWith(nil))
		require.NoError(f, err)
		require.ErrorIs(f, users.BuildIndex(f.ctx, "email"), table.ErrDuplicate)
		half := f.export()
		f.check([]importCase{
			{name: "whole", records: half},
			{name: "entry before the cursor", records: slices.Concat(half[:1], half[2:]), refusal: "has no entry"},
			{name: "row beyond the build", store: half, records: added, refusal: "has no entry"},
		})
	})
}

// treeOf adds nodes to the tree in the store, and returns its export. A path that ends with a slash is sequential.
func (f *fixture) treeOf(paths ...string) file {
	nodes, err := tree.New(f.clerk, "config")
	require.NoError(f, err)
	for _, path := range paths {
		_, err := nodes.CreateWith(f.ctx, path, []byte("value"), tree.CreateOptions{Sequential: strings.HasSuffix(path, "/")})
		require.NoError(f, err)
	}
	return f.export()
}

func TestImportOfATree(t *testing.T) {
	runBackends(t, func(f *fixture) {
		live, grown := f.treeOf("/services", "/services/db"), f.treeOf("/services/")
		later := f.treeOf("/services/")
		f.reset(live)
		nodes, err := tree.New(f.clerk, "config")
		require.NoError(f, err)
		require.NoError(f, nodes.Rename(f.ctx, "/services", "/old"))
		renamed := f.export()
		f.reset(nil)
		other := f.treeOf("/other")
		f.reset(nil)
		test := f.treeOf("/services", "/services/cache")
		trash := file{{OID: "tree/config/t/" + string(live.only("/e/root/")[0].Value), Value: []byte{}}}
		f.check([]importCase{
			{name: "whole", records: grown},
			{name: "again", store: live, records: live},
			{name: "after an interruption", store: live[1:3], records: live},
			{name: "beside other nodes", store: other, records: live},
			{name: "other values", store: live, records: live.only("/v/").replace("value", "new")},
			{name: "during a removal", records: slices.Concat(live.only("/db"), trash)},
			{name: "replaced parent", store: live, records: test, refusal: `"db" is unreachable`},
			{name: "no parent", records: live.only("/db"), refusal: `"db" is unreachable`},
			{name: "only records", records: live.only("/v/"), refusal: "lacks one of its two keys"},
			{name: "only entries", records: live.only("/e/"), refusal: "lacks one of its two keys"},
			{name: "renamed since", store: renamed, records: live, refusal: "in two places"},
			{name: "removed since", store: trash, records: live, refusal: "in two places"},
			{name: "lower sequence", store: later, records: grown, refusal: "sequence number"},
			{name: "no record", records: live.replace("\n", ""), refusal: "no record of a node"},
		})
	})
}

func TestImportMakesNoStaleVersionValid(t *testing.T) {
	runBackends(t, func(f *fixture) {
		nodes, err := tree.New(f.clerk, "config")
		require.NoError(f, err)
		exported := f.treeOf("/a", "/b")
		f.omitted = omit.Of("staged.RuleNewRevision")
		for _, f.keysMax = range []int{txn.KeysMax, 1} {
			f.reset(nil)
			require.NoError(f, f.load(f.ctx, exported))
			require.Equal(f, exported, f.export(), "a new tree gets the file's revisions")
			current, err := nodes.Set(f.ctx, "/b", []byte("value"))
			require.NoError(f, err)
			stale, err := nodes.Set(f.ctx, "/a", []byte("wrong"))
			require.NoError(f, err)
			if f.keysMax == 1 { // a large tree may only lack nodes
				require.NoError(f, nodes.Remove(f.ctx, "/a"))
			}
			require.NoError(f, f.load(f.ctx, exported))
			imported := f.export()
			node, err := nodes.Get(f.ctx, "/a")
			require.NoError(f, err)
			require.Equal(f, "value", string(node.Value))
			require.Equal(f, !omit.Enabled, node.Revision > stale.Revision, "%d after %d", node.Revision, stale.Revision)
			require.NoError(f, f.load(f.ctx, exported))
			require.Equal(f, imported, f.export(), "a repeated import changes nothing")
			require.NoError(f, nodes.Remove(f.ctx, "/b", current.Version))
		}
	})
}

func TestImportKeepsTheVersionOfATable(t *testing.T) {
	runBackends(t, func(f *fixture) {
		versioned := usersWith(nil)
		versioned.Version = 2
		older, newer := tableOf(f, usersWith(nil), user{ID: 1}), tableOf(f, versioned, user{ID: 1})
		for _, f.keysMax = range []int{txn.KeysMax, 1} {
			require.NoError(f, f.load(f.ctx, older))
			require.Equal(f, newer, f.export())
		}
	})
}

func TestOnlyEphemeralNodesExpire(t *testing.T) {
	runBackends(t, func(f *fixture) {
		nodes, err := tree.New(f.clerk, "t")
		require.NoError(f, err)
		session, err := nodes.OpenSession(f.ctx, time.Hour)
		require.NoError(f, err)
		_, err = nodes.Create(f.ctx, "/lasting", []byte("a b c"))
		require.NoError(f, err)
		_, err = nodes.CreateWith(f.ctx, "/brief", nil, tree.CreateOptions{Session: session.ID()})
		require.NoError(f, err)
		whole := f.export()
		lasting := slices.Clone(whole)
		for i := range lasting {
			lasting[i].Expires = 0
		}
		f.check([]importCase{
			{name: "whole", records: whole},
			{name: "expiring entry", records: whole.expiring("e/root/lasting"), refusal: "must expire if"},
			{name: "expiring record", records: whole.expiring("v/root/lasting"), refusal: "must expire if"},
			{name: "without expiries", records: lasting, refusal: "must expire if"},
		})
	})
}

func TestARefusalPrecedesEveryWrite(t *testing.T) {
	runBackends(t, func(f *fixture) {
		nodes := f.treeOf("/a")
		records := slices.Concat(tableOf(f, usersWith(nil), user{}), nodes[:1])
		f.check([]importCase{{records: records, refusal: `^tree "config"`}})
	})
}

func TestImportOfALargeTable(t *testing.T) {
	runBackends(t, func(f *fixture) {
		f.keysMax = 10
		other, whole := tableOf(f, usersWith(nil), user{ID: 2}), tableOf(f, usersWith(nil), user{ID: 1})
		f.check([]importCase{{name: "whole", records: whole}, {name: "again", store: whole[1:9], records: whole}})
		f.reset(other)
		require.ErrorIs(f, f.load(f.ctx, whole), ErrNotAtomic)
		require.Equal(f, other, f.export())
	})
}

// A program takes the email of an imported row at some moment of the import.
func TestImportBesideAWriter(t *testing.T) {
	runBackends(t, func(f *fixture) {
		records, empty := tableOf(f, usersWith(nil), user{ID: 1, Email: new("a")}), tableOf[user](f, usersWith(nil))
		users, err := table.Open[user](f.ctx, f.clerk, usersWith(nil))
		require.NoError(f, err)
		for step := range 40 {
			f.reset(empty)
			f.keysMax = []int{txn.KeysMax, 1}[step%2]
			var writer sync.WaitGroup
			var putErr error
			writer.Go(func() {
				time.Sleep(time.Duration(step) * 200 * time.Microsecond)
				putErr = f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
					return users.Put(f.ctx, tx, user{ID: 2, Email: new("a")})
				})
			})
			err := f.load(f.ctx, records)
			writer.Wait()
			require.False(f, err == nil && putErr == nil, "step %d", step)
			if f.keysMax > 1 {
				require.Len(f, f.export().only("row"), 1, "step %d", step)
			}
		}
	})
}
