package kvcmd

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/dump"
	"github.com/viewline/viewline/keys"
)

// quietApp writes JSON to out. Its --timeout is shorter than a temporary outage.
func quietApp(out io.Writer) *app {
	return &app{&cli.App{Streams: cli.Streams{Out: out, Err: io.Discard}, Output: "json", Timeout: time.Second}}
}

// fileOfTuples returns an export of packed keys.
func fileOfTuples(t *testing.T, tuples ...[]any) string {
	var file strings.Builder
	writer := dump.NewJSONWriter(&file)
	for _, tuple := range tuples {
		key, err := keys.Pack(tuple...)
		require.NoError(t, err)
		require.NoError(t, writer.Write(dump.Record{Key: key, Value: []byte("{}")}))
	}
	require.NoError(t, writer.Flush())
	return file.String()
}

func TestDryRunWarnsOfAPartOfATable(t *testing.T) {
	for _, c := range []struct {
		name   string
		tuples [][]any
		warns  bool
	}{
		{"rows", [][]any{{"a"}, {"table", "users", "row", 1}, {"table", "users", "row", "x"}}, true},
		{"index entry", [][]any{{"table", "users", "index", 1, "Rome", 7}}, true},
		{"definition", [][]any{{"table", "users", "schema", 0}}, true},
		{"other prefixes", [][]any{{"table"}, {"table", 7, "row", 1}, {"tables", "a", "row", 1}}, false},
		{"other subspace", [][]any{{"table", "oak", "price", 1}}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var stderr bytes.Buffer
			a, file := quietApp(io.Discard), fileOfTuples(t, c.tuples...)
			a.Err = &stderr
			require.NoError(t, a.importRecords(t.Context(), nil, "file", strings.NewReader(file), importOptions{}))
			if c.warns {
				require.Regexp(t, `^warning: an empty store would refuse this file: table "users": .*\n$`, stderr.String())
			} else {
				require.Empty(t, stderr.String())
			}
		})
	}
}

func TestImportOfRowsNeedsRaw(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		k, file := clustertest.Clerk(t, c), fileOfTuples(t, []any{"table", "users", "row", 1}, []any{"plain"})
		load := func(file string, options importOptions) (code int, hint string) {
			err := quietApp(io.Discard).importRecords(t.Context(), k, "file", strings.NewReader(file), options)
			return cli.Classify(err, "import")
		}
		code, hint := load(file+"{", importOptions{})
		require.Equal(t, cli.ExitUsage, code)
		require.Contains(t, hint, "were imported (1), except those of tables and trees, and no others")

		code, hint = load(file, importOptions{})
		require.Equal(t, cli.ExitRefused, code)
		require.Regexp(t, `^no key of a table or tree was written, and the other records were imported \(1\).*--raw`, hint)
		require.Len(t, contents(t, k), 1)

		code, _ = load(file, importOptions{raw: true})
		require.Equal(t, cli.ExitOK, code)
		require.Len(t, contents(t, k), 2)
	})
}

func TestImportThatFailsAfterABatchDoesNotPromiseNoEffect(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		k := clustertest.Clerk(t, c)
		key := "b"
		for k.ShardOf(key) == k.ShardOf("a") {
			key += "b"
		}
		defer clustertest.Unreachable(t, c, k.ShardOf(key))()
		file := strings.NewReader("key,value\na,1\n" + key + ",2\n")
		err := quietApp(io.Discard).importRecords(t.Context(), k, "file", file, importOptions{})
		code, _ := cli.Classify(err, "import")
		require.Contains(t, []int{cli.ExitServer, cli.ExitUnknown}, code, "%v", err)
	})
}
