package server

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
)

const (
	// coordinatorsFile is a file in a shard's data directory that holds the epoch and the addresses of the
	// coordinator's members, once these have changed.
	coordinatorsFile = "COORDINATORS"
	// coordinatorsBytesMax is larger than any such file.
	coordinatorsBytesMax = 64 << 10
)

// coordinatorCache persists the coordinator's addresses for a shard replica. After a restart the replica tries them first, and
// then those in node.toml. Without the cache, a shard that restarts after all original coordinators were replaced would find
// none until node.toml is edited, or would trust a former member that was offline and has not learned of its removal. The
// addresses are only hints: a wrong one costs one connection attempt.
type coordinatorCache struct {
	data       *datadir.Place
	configured []string
	// epoch and saved are the content of the file, or zero if there is none.
	epoch  uint64
	saved  []string
	logger *slog.Logger
}

func loadCoordinatorCache(data *datadir.Place, configured []config.Member, logger *slog.Logger) *coordinatorCache {
	m := &coordinatorCache{data: data, logger: logger}
	path := filepath.Join(data.Probable(), coordinatorsFile)
	for _, member := range configured {
		m.configured = append(m.configured, member.Address)
	}
	text, err := config.ReadText(path)
	if err == nil {
		m.epoch, m.saved, err = parseCoordinators(text)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		logger.Warn("ignoring the saved coordinator addresses; using those in node.toml", "file", path, "error", err)
	}
	return m
}

// errCoordinators describes the format of such a file.
var errCoordinators = errors.New(`expected "epoch N", followed by one HOST:PORT on each line`)

// parseCoordinators parses the output of encodeCoordinators, also after manual edits that added spaces or removed
// the last newline.
func parseCoordinators(text string) (epoch uint64, addresses []string, err error) {
	if len(text) > coordinatorsBytesMax {
		return 0, nil, fmt.Errorf("the file is too large (%d bytes): %w", len(text), errCoordinators)
	}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		number, first := strings.CutPrefix(strings.ToLower(line), "epoch ")
		switch {
		case line == "":
		case epoch == 0 && first:
			if epoch, err = strconv.ParseUint(strings.TrimSpace(number), 10, 64); err != nil || epoch == 0 {
				return 0, nil, errCoordinators
			}
		case epoch == 0 || config.CheckAddress(line) != nil:
			return 0, nil, fmt.Errorf("%q: %w", line, errCoordinators)
		default:
			addresses = append(addresses, line)
		}
	}
	if len(addresses) == 0 {
		return 0, nil, errCoordinators
	}
	return epoch, addresses, nil
}

func encodeCoordinators(epoch uint64, addresses []string) string {
	return fmt.Sprintf("epoch %d\n%s\n", epoch, strings.Join(addresses, "\n"))
}

// addresses returns the saved addresses, followed by the configured ones.
func (c *coordinatorCache) addresses() []string {
	all := slices.Clone(c.saved)
	for _, address := range c.configured {
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}

// latestCoordinators merges the caches of several shards. It returns the latest epoch and all addresses, ordered from the
// latest epoch to the oldest.
func latestCoordinators(caches []*coordinatorCache) (epoch uint64, addresses []string) {
	newest := slices.SortedStableFunc(slices.Values(caches), func(a, b *coordinatorCache) int { return cmp.Compare(b.epoch, a.epoch) })
	for _, memory := range newest {
		for _, address := range memory.addresses() {
			if !slices.Contains(addresses, address) {
				addresses = append(addresses, address)
			}
		}
	}
	return newest[0].epoch, addresses
}

// save stores the coordinator's members if they are of a later epoch. It must not be called concurrently.
func (c *coordinatorCache) save(epoch uint64, addresses []string) {
	if epoch <= c.epoch {
		return
	}
	if err := c.data.WriteFile(coordinatorsFile, []byte(encodeCoordinators(epoch, addresses))); err != nil {
		c.logger.Warn("cannot save the new coordinator addresses", "epoch", epoch, "coordinators", addresses, "error", err)
		return // the next call retries
	}
	c.logger.Info("coordinator membership changed", "epoch", epoch, "coordinators", addresses)
	c.epoch, c.saved = epoch, slices.Clone(addresses)
}
