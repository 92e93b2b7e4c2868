package server

import (
	"fmt"
	"hash/crc32"
	"path/filepath"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
)

// unissuedFile, in the coordinator's directory, has the state.Unissued of a single-node store's last shutdown. A file
// that is missing, outdated or damaged only makes the next start wait for the high-water mark.
const unissuedFile = "UNISSUED"

// encodeUnissued returns the content of the file. Its checksum also covers the cluster's id.
func encodeUnissued(cluster string, left state.Unissued) string {
	numbers := fmt.Sprintf("%d %d", uint64(left.After), uint64(left.Mark))
	return fmt.Sprintf("%s %08x\n", numbers, crc32.ChecksumIEEE([]byte(cluster+numbers)))
}

// decodeUnissued returns the zero value for an invalid text.
func decodeUnissued(cluster, text string) (left state.Unissued) {
	if _, err := fmt.Sscan(text, &left.After, &left.Mark); err != nil || text != encodeUnissued(cluster, left) {
		return state.Unissued{}
	}
	return left
}

func (r *localReplica) unissuedPath() string {
	return filepath.Join(r.directory.Pin().Path(), unissuedFile)
}

func (r *localReplica) loadUnissued() state.Unissued {
	text, _ := config.ReadText(r.unissuedPath()) // the file is optional
	return decodeUnissued(r.config.Cluster, text)
}

// saveUnissued must be called after the server has closed, while the directory is still locked.
func (r *localReplica) saveUnissued(closed *coordinator.Server) {
	left, ok := closed.Unissued()
	if !ok || !r.node.owner.isSingle() {
		return
	}
	if err := datadir.WriteFile(r.unissuedPath(), []byte(encodeUnissued(r.config.Cluster, left))); err != nil {
		r.options.Logger.Debug("cannot record the last timestamp", "error", err)
	}
}
