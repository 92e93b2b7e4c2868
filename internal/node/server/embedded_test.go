package server

import (
	"context"
	"crypto/rand"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// embeddingProgram is a short-lived program with an embedded store.
type embeddingProgram struct {
	directory, backend string
	memory             int64
}

func (f *fleet) program(memory int64) embeddingProgram {
	return embeddingProgram{directory: f.directory(1), backend: f.layout.Backend, memory: memory}
}

// run opens and closes the store as package cluster does.
func (p embeddingProgram) run(t *testing.T, use func(*Store, *clerk.Clerk)) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	store, err := OpenStore(ctx, StoreOptions{
		Directory: p.directory, Embedded: true, Layout: provision.StoreLayout{Backend: p.backend},
		Settings: map[string]string{"history": "15s"}, Node: WithMemoryBudget(NodeOptions{}, p.memory),
	})
	require.NoError(t, err)
	defer func() {
		cancel()
		require.NoError(t, store.Run(ctx, time.Minute))
	}()
	c, err := clerk.Dial(ctx, clerk.Options{Coordinators: []string{store.Address}, DialOptions: store.DialOptions()})
	require.NoError(t, err)
	defer c.Close()
	use(store, c)
}

// runWithoutClose leaves the directory as it was before the shutdown.
func (p embeddingProgram) runWithoutClose(t *testing.T, use func(*Store, *clerk.Clerk)) {
	image := p.directory + ".image"
	p.run(t, func(store *Store, c *clerk.Clerk) {
		use(store, c)
		bubble.Settle()
		require.NoError(t, os.CopyFS(image, os.DirFS(p.directory)))
	})
	require.NoError(t, os.RemoveAll(p.directory))
	require.NoError(t, os.Rename(image, p.directory))
}

func (p embeddingProgram) usage(t *testing.T) (files, bytes int) {
	require.NoError(t, filepath.Walk(p.directory, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			files++
			bytes += int(info.Size())
		}
		return err
	}))
	return files, bytes
}

func shardCounter(store *Store, name string) uint64 {
	return store.node.localOf(1).describe().GetCounters()[name]
}

func currentTimestamp(t *testing.T, c *clerk.Clerk) (ts txn.Timestamp) {
	require.NoError(t, c.View(t.Context(), func(s *clerk.Snapshot) error {
		ts = s.Timestamp()
		return nil
	}))
	return ts
}

func TestReopeningDoesNotWait(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		var last txn.Timestamp
		use := func(_ *Store, c *clerk.Clerk) {
			ts := currentTimestamp(f.T, c)
			require.Greater(f, ts, last)
			require.InDelta(f, time.Now().UnixMilli(), ts.Millis(), 1, "keys would expire at the wrong time")
			last = ts
		}
		p := f.program(1 << 30)
		p.run(f.T, use)
		for range 3 {
			began := time.Now()
			p.run(f.T, use)
			require.Less(f, time.Since(began), 100*time.Millisecond)
		}
		p.runWithoutClose(f.T, use)
		p.run(f.T, use)
	})
}

func TestADamagedRecordOfUnissuedTimestampsIsIgnored(t *testing.T) {
	left := state.Unissued{After: 12345, Mark: 67890}
	text := encodeUnissued("a", left)
	require.Equal(t, left, decodeUnissued("a", text))
	require.Zero(t, decodeUnissued("b", text))
	for i := range len(text) {
		flipped := []byte(text)
		flipped[i] ^= 1
		require.Zero(t, decodeUnissued("a", string(flipped)))
		require.Zero(t, decodeUnissued("a", text[:i]))
	}
}

func TestShortRunsKeepOnlyDataAndHistory(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		p, value := f.program(1<<30), make([]byte, 300_000)
		for _, run := range []func(*testing.T, func(*Store, *clerk.Clerk)){p.run, p.runWithoutClose} {
			for range testutil.Size(8, 40) {
				run(f.T, func(store *Store, c *clerk.Clerk) {
					require.LessOrEqual(f, shardCounter(store, "versions"), uint64(1))
					rand.Read(value)
					require.NoError(f, c.Put(f.Context(), "key", value))
				})
				time.Sleep(time.Minute)
				_, bytes := p.usage(f.T)
				require.Less(f, bytes, 1<<20+6*len(value))
			}
		}
	})
}

// Each run that ends without a shutdown begins new segments.
func TestTinyRunsLeaveFewFiles(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		p := f.program(1 << 30)
		for range 220 {
			p.runWithoutClose(f.T, func(_ *Store, c *clerk.Clerk) { require.NoError(f, c.Add(f.Context(), "n", 1)) })
			time.Sleep(time.Minute)
			files, _ := p.usage(f.T)
			require.Less(f, files, 260)
		}
	})
}

func TestShortRunsKeepToTheMemoryLimit(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		const keys = 12
		p, value := f.program(1<<20), make([]byte, 200_000)
		for run := range 8 * keys {
			p.runWithoutClose(f.T, func(store *Store, c *clerk.Clerk) {
				require.Less(f, shardCounter(store, "memory_bytes"), uint64(p.memory))
				rand.Read(value)
				require.NoError(f, c.Put(f.Context(), fmt.Sprint(run%keys), value))
			})
			time.Sleep(time.Minute)
		}
		p.run(f.T, func(store *Store, _ *clerk.Clerk) { require.EqualValues(f, 1, shardCounter(store, "spilled")) })
		_, bytes := p.usage(f.T)
		require.Less(f, bytes, 4*keys*len(value))
	})
}
