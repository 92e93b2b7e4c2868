package kvcmd

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/dump"
	"github.com/viewline/viewline/keys"
)

// quietApp writes JSON to out. Its --timeout is shorter than a temporary outage.
func quietApp(out io.Writer) *app {
	return &app{&cli.App{Streams: cli.Streams{Out: out, Err: io.Discard}, Output: "json", Timeout: time.Second}}
}

func TestImportWarnsOfTableKeys(t *testing.T) {
	for _, c := range []struct {
		name    string
		tuples  [][]any
		warning string
	}{
		{"rows", [][]any{{"a"}, {"table", "users", "row", 1}, {"table", "items", "row", "x"}}, "line 2 and 1 more: "},
		{"index entry", [][]any{{"table", "users", "index", 1, "Rome", 7}}, "line 1: "},
		{"definition", [][]any{{"table", "users", "schema", 0}}, "line 1: "},
		{"other prefixes", [][]any{{"table"}, {"table", 7, "row", 1}, {"tables", "a", "row", 1}}, ""},
		{"other subspace", [][]any{{"table", "oak", "price", 1}}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			var file, stderr bytes.Buffer
			writer := dump.NewJSONWriter(&file)
			for _, tuple := range c.tuples {
				key, err := keys.Pack(tuple...)
				require.NoError(t, err)
				require.NoError(t, writer.Write(dump.Record{Key: key, Value: []byte("{}")}))
			}
			require.NoError(t, writer.Flush())
			a := quietApp(io.Discard)
			a.Err = &stderr
			require.NoError(t, a.importRecords(t.Context(), nil, "file", &file, dump.CellsAuto))
			if c.warning == "" {
				require.Empty(t, stderr.String())
				return
			}
			require.Contains(t, stderr.String(), "warning: file, "+c.warning+"the key belongs to a table")
			require.Equal(t, 1, strings.Count(stderr.String(), "\n"))
		})
	}
}
