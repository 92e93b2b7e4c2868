package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

func TestCoordinatorCacheSurvivesRestart(t *testing.T) {
	data := tempdir.New(t)
	configured := []config.Member{{Replica: 1, Address: "one:1"}, {Replica: 2, Address: "two:1"}}
	recall := func() *coordinatorCache { return loadCacheIn(data, configured, slog.New(slog.DiscardHandler)) }
	m := recall()
	require.Equal(t, []string{"one:1", "two:1"}, m.addresses())
	m.save(0, []string{"one:1", "two:1"})
	require.NoFileExists(t, filepath.Join(data, coordinatorsFile), "the node's file says so already")

	m.save(1, []string{"two:1", "three:1"})
	require.Equal(t, []string{"two:1", "three:1", "one:1"}, recall().addresses())
	m.save(3, []string{"three:1", "four:1"})
	require.Equal(t, []string{"three:1", "four:1", "one:1", "two:1"}, recall().addresses())
	m.save(2, []string{"two:1", "five:1"})
	again := recall()
	require.EqualValues(t, 3, again.epoch)
	again.save(0, []string{"one:1", "two:1"})
	require.Equal(t, []string{"three:1", "four:1", "one:1", "two:1"}, recall().addresses(), "one that was away does not know better")

	for name, text := range map[string]string{
		"empty": "", "rubbish": "\x00\xff", "no port": "epoch 4\nfive\n", "nobody": "epoch 4\n\n", "no epoch": "five:1\n",
		"torn": "epoch 4\nfive:1\nsix:", "torn early": "epoch 4", "an epoch twice": "epoch 4\nepoch 5\nfive:1\n",
		"huge": "epoch 4\n" + strings.Repeat("six:1\n", coordinatorsBytesMax/6+1),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(data, coordinatorsFile), []byte(text), 0o600))
		require.Equal(t, []string{"one:1", "two:1"}, recall().addresses(), name)
		require.Zero(t, recall().epoch, name)
	}
}

// TestCoordinatorCacheAcceptsManualEdits: an operator who has moved the coordinators may write the addresses to the file
// by hand, in any editor. If the file is invalid, the log describes the correct format.
func TestCoordinatorCacheAcceptsManualEdits(t *testing.T) {
	for name, text := range map[string]string{
		"no last line end": "epoch 4\nfive:1", "blanks": " Epoch  4 \n\nfive:1 \n", "Notepad": "\xef\xbb\xbfepoch 4\r\nfive:1\r\n",
		"UTF-16": "\xff\xfee\x00p\x00o\x00c\x00h\x00 \x004\x00\n\x00f\x00i\x00v\x00e\x00:\x001\x00",
	} {
		data := tempdir.New(t)
		require.NoError(t, os.WriteFile(filepath.Join(data, coordinatorsFile), []byte(text), 0o600))
		m := loadCacheIn(data, nil, slog.New(slog.DiscardHandler))
		require.Equal(t, []string{"five:1"}, m.addresses(), name)
		require.EqualValues(t, 4, m.epoch, name)
	}
	data := tempdir.New(t)
	require.NoError(t, os.WriteFile(filepath.Join(data, coordinatorsFile), []byte("five:1\n"), 0o600))
	var log strings.Builder
	require.Empty(t, loadCacheIn(data, nil, slog.New(slog.NewTextHandler(&log, nil))).addresses())
	require.Contains(t, log.String(), "HOST:PORT on each line")
}

// TestCoordinatorCacheRetriesFailedWrite: a failed write is logged and retried at the next change; nothing
// else is affected.
func TestCoordinatorCacheRetriesFailedWrite(t *testing.T) {
	data := filepath.Join(tempdir.New(t), "file")
	require.NoError(t, os.WriteFile(data, nil, 0o600))
	var log strings.Builder
	m := loadCacheIn(data, []config.Member{{Replica: 1, Address: "one:1"}}, slog.New(slog.NewTextHandler(&log, nil)))
	m.save(1, []string{"two:1"})
	require.Contains(t, log.String(), "cannot save")
	require.NoError(t, os.Remove(data))
	m.save(1, []string{"two:1"})
	require.NoError(t, os.Mkdir(data, 0o700), "a missing directory is not created")
	m.save(1, []string{"two:1"})
	require.Equal(t, []string{"two:1"}, loadCacheIn(data, nil, nil).saved)
}

// FuzzCoordinators: any bytes are either valid or refused, and valid ones are the same after encoding and decoding.
func FuzzCoordinators(f *testing.F) {
	f.Add(encodeCoordinators(7, []string{"one:1", "[::1]:2"}))
	f.Add("epoch 1\none:1")
	f.Add("epoch 1")
	f.Fuzz(func(t *testing.T, text string) {
		epoch, addresses, err := parseCoordinators(text)
		if err != nil {
			require.ErrorIs(t, err, errCoordinators)
			return
		}
		again, same, err := parseCoordinators(encodeCoordinators(epoch, addresses))
		require.NoError(t, err)
		require.Equal(t, epoch, again)
		require.Equal(t, addresses, same)
	})
}

// The shards of a node share one router, which starts from the union of their caches.
func TestLatestCoordinators(t *testing.T) {
	first := &coordinatorCache{configured: []string{"a:1", "b:1"}}
	changed := &coordinatorCache{configured: []string{"a:1", "b:1"}, epoch: 3, saved: []string{"b:1", "c:1"}}
	joined := &coordinatorCache{configured: []string{"d:1"}}
	epoch, addresses := latestCoordinators([]*coordinatorCache{first, joined, changed})
	require.EqualValues(t, 3, epoch)
	require.Equal(t, []string{"b:1", "c:1", "a:1", "d:1"}, addresses)
}

func loadCacheIn(data string, configured []config.Member, logger *slog.Logger) *coordinatorCache {
	return loadCoordinatorCache(datadir.NewPlace(data, data), configured, logger)
}
