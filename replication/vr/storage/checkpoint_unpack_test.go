package storage

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

func emptyDisk(t *testing.T) *Disk {
	t.Helper()
	directory := t.TempDir()
	require.NoError(t, CreateLog(directory, LogBolt))
	return loadedDisk(t, directory)
}

// diskWithLink returns a storage whose checkpoint at operation 5 has one linked file.
func diskWithLink(t *testing.T, content string) *Disk {
	t.Helper()
	disk, path := emptyDisk(t), filepath.Join(t.TempDir(), "table")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	err := disk.WriteFileCheckpoint(core.CheckpointMeta{Op: 5}, func(head io.Writer, w replication.FileWriter) error {
		io.WriteString(head, headOf(content))
		return filelink.Add(w, idOf(content), path)
	})
	require.NoError(t, err)
	return disk
}

func TestLinkedFilesAreUnpackedWhileTheyArrive(t *testing.T) {
	content := strings.Repeat("abc", chunkBytesMax)
	held, err := diskWithLink(t, content).HoldCheckpoint()
	require.NoError(t, err)
	defer held.Close()
	identity, chunks := held.Identity(), allChunks(t, held)
	pause := func(t *testing.T) *Disk {
		disk := emptyDisk(t)
		r := receiver(t, disk, identity)
		require.NoError(t, r.Write(chunks[0]))
		require.NoError(t, r.Keep())
		require.NoError(t, r.Abort())
		return disk
	}
	finish := func(t *testing.T, disk *Disk, next uint64) {
		r := receiver(t, disk, identity)
		require.Equal(t, next, r.Next())
		for _, chunk := range chunks[next:] {
			require.NoError(t, r.Write(chunk))
		}
		partial, _ := os.ReadFile(disk.partialPath(identity))
		require.Less(t, len(partial), 100)
		require.NoError(t, r.Commit())
		requireFiles(t, disk, 5, content)
		requireOnly(t, disk.directory, content)
		require.NoFileExists(t, disk.partialPath(identity))
	}
	t.Run("resumed", func(t *testing.T) { finish(t, pause(t), 1) })
	t.Run("restarted", func(t *testing.T) {
		disk := pause(t)
		require.NoError(t, disk.Close())
		finish(t, loadedDisk(t, disk.directory), 0)
	})
	t.Run("superseded", func(t *testing.T) {
		disk := pause(t)
		writeFiles(t, disk, 6, "newer")
		requireOnly(t, disk.directory, "newer")
	})
	t.Run("invalid", func(t *testing.T) {
		disk, data := pause(t), flipped(chunks[1].Data, 0)
		r := receiver(t, disk, identity)
		require.NoError(t, r.Write(replication.Chunk{Index: 1, Checksum: chunkSum(1, data), Data: data}))
		for _, chunk := range chunks[2:] {
			require.NoError(t, r.Write(chunk))
		}
		require.ErrorIs(t, r.Commit(), vr.ErrChunk)
		require.Empty(t, storedFiles(t, disk.directory))
		finish(t, disk, 0)
	})
}

func TestExamineReadsLinkedFiles(t *testing.T) {
	disk := diskWithLink(t, "rows")
	require.NoError(t, disk.Close())
	require.NoError(t, os.WriteFile(pathOf(disk.directory, "rows"), []byte("ROWS"), 0o600))
	examined, err := Examine(disk.directory)
	require.NoError(t, err)
	require.Len(t, examined.Damage, 1)
}
