package kvcmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/dump"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func drawEntries(random *rand.Rand, count int) []listEntry {
	entries := make([]listEntry, count)
	for i := range entries {
		entries[i].oid = cmp.Or(testutil.DrawText(random), "k")
		if random.IntN(8) > 0 {
			entries[i].value = clerk.Value{Present: true, Bytes: []byte(testutil.DrawText(random))}
			entries[i].expires = txn.Timestamp(random.Uint64N(2) * random.Uint64())
		}
	}
	return entries
}

// writeWithLibraries prints a list with package json, or with the library for tables.
func writeWithLibraries(a *app, entries []listEntry, keysOnly bool) error {
	type expiringEntry struct {
		jsonEntry
		Expires   txn.Timestamp `json:"expires,omitempty,string"`
		ExpiresAt string        `json:"expires_at,omitempty"`
	}
	objects, header, rows := []any{}, []string{"oid", "value"}, [][]any{}
	if keysOnly {
		header = header[:1]
	}
	for _, e := range entries {
		var object any = expiringEntry{a.entry(e.oid, e.value), e.expires, dump.FormatExpiry(e.expires)}
		if keysOnly {
			object = a.KeyFormat.JSON(e.oid)
		}
		row := []any{a.KeyFormat.Display(e.oid), "(not found)"}
		if e.value.Present {
			row[1] = fmt.Sprintf("%q", e.value.Bytes)
		}
		objects, rows = append(objects, object), append(rows, row[:len(header)])
	}
	if a.Output == "json" {
		return a.WriteJSON(objects)
	}
	return a.WriteTable(header, rows)
}

// A list of several blocks may differ in the padding of its table.
func TestListEqualsTheOutputOfTheLibraries(t *testing.T) {
	padding := regexp.MustCompile("  +")
	for seed := range uint64(408) {
		random := rand.New(rand.NewPCG(seed, 0))
		isLong, count := seed < 8, random.IntN(8)
		if isLong {
			count = 2500
		}
		entries, keysOnly := drawEntries(random, count), seed&4 != 0
		var want, got strings.Builder
		a := quietApp(&want)
		a.Output, a.KeyFormat = []string{"table", "json"}[seed&1], cli.KeyFormat(seed>>1&1)
		require.NoError(t, writeWithLibraries(a, entries, keysOnly))

		list := a.newListWriter(&got, keysOnly)
		for _, entry := range entries {
			require.NoError(t, list.add(entry))
		}
		require.Equal(t, isLong, got.Len() > 0, "only a long list is printed before its end")
		require.NoError(t, list.finish())
		if isLong && a.Output == "table" {
			require.Equal(t, padding.ReplaceAllString(want.String(), "  "), padding.ReplaceAllString(got.String(), "  "), seed)
		} else {
			require.Equal(t, want.String(), got.String(), seed)
		}
	}
}

func TestListAllocatesNothingForAnEntry(t *testing.T) {
	for _, output := range []string{"table", "json"} {
		a := quietApp(io.Discard)
		a.Output = output
		list := a.newListWriter(io.Discard, false)
		entry := listEntry{oid: "key/000000000001", value: clerk.Value{Present: true, Bytes: []byte(`{"a": "b"}`)}}
		require.Less(t, testing.AllocsPerRun(1, func() {
			for range 20_000 {
				list.add(entry)
			}
		}), 20.0, output)
	}
}

// hookedOutput calls a function before each write.
type hookedOutput struct {
	text   bytes.Buffer
	before func()
}

func (o *hookedOutput) Write(text []byte) (int, error) {
	o.before()
	return o.text.Write(text)
}

// scanLargeKeys runs a scan with -o json of some keys, each of which fills a page. prepare returns what happens before
// each write of the output.
func scanLargeKeys(t *testing.T, count int, prepare func(*cluster.Cluster) func()) (output []byte, err error) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		writer := clustertest.Clerk(t, c)
		for i := range count {
			require.NoError(t, writer.Put(t.Context(), fmt.Sprint(i), bytes.Repeat([]byte("v"), 600<<10)))
		}
		out := &hookedOutput{before: prepare(c)}
		a := quietApp(out)
		a.Coordinators, a.Network = c.Endpoints(), c.Network()
		command := a.scanCommand()
		command.SetContext(t.Context())
		err = command.RunE(command, nil)
		output = out.text.Bytes()
	})
	return output, err
}

func TestScanOutlastsASlowReader(t *testing.T) {
	output, err := scanLargeKeys(t, 6, func(c *cluster.Cluster) func() {
		return sync.OnceFunc(func() { time.Sleep(5 * time.Second) }) // longer than --timeout
	})
	require.NoError(t, err)
	var entries []jsonEntry
	require.NoError(t, json.Unmarshal(output, &entries))
	require.Len(t, entries, 6)
}

func TestScanThatFailsLateLeavesInvalidJSON(t *testing.T) {
	output, err := scanLargeKeys(t, 6, func(c *cluster.Cluster) func() {
		c.Network().(*memnet.Network).SetLatency(10 * time.Millisecond)
		return sync.OnceFunc(func() { assert.NoError(t, c.Kill(1, 1)) })
	})
	require.ErrorIs(t, err, clerk.ErrUnavailable)
	require.ErrorContains(t, err, "the output is incomplete")
	require.False(t, json.Valid(output))
	require.True(t, json.Valid(append(output, ']')), "it ends with a whole entry")
}
