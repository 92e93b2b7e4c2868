package cli

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// spoolIntoPipe writes more than both spools' memory, and closes the writer. It returns when nothing more happens.
func spoolIntoPipe(ctx context.Context) (text []byte, reader *io.PipeReader, written, closed chan error) {
	text = make([]byte, 3*spoolMemoryBytes+1)
	rand.NewChaCha8([32]byte{}).Read(text)
	reader, pipe := io.Pipe()
	written, closed = make(chan error, 1), make(chan error, 1)
	go func() {
		defer pipe.Close()
		w := NewSpooledWriter(ctx, pipe)
		_, err := w.Write(text)
		written <- err
		closed <- w.Close()
	}()
	synctest.Wait()
	return text, reader, written, closed
}

func TestSpooledWriterWaitsForItsReaderOnlyWithoutAFile(t *testing.T) {
	for _, directory := range []string{".", "missing"} {
		t.Setenv("TMPDIR", filepath.Join(t.TempDir(), directory))
		synctest.Test(t, func(t *testing.T) {
			text, reader, written, closed := spoolIntoPipe(t.Context())
			assert.Equal(t, directory == "missing", len(written) == 0)
			got, err := io.ReadAll(reader)
			require.NoError(t, err)
			require.True(t, bytes.Equal(text, got))
			require.NoError(t, <-written)
			require.NoError(t, <-closed)
		})
	}
}

func TestSpooledWriterReportsAFailedOutput(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	synctest.Test(t, func(t *testing.T) {
		_, reader, written, closed := spoolIntoPipe(t.Context())
		require.NoError(t, reader.Close())
		require.ErrorIs(t, <-written, io.ErrClosedPipe)
		require.ErrorIs(t, <-closed, io.ErrClosedPipe)
	})
}

func TestSpooledWriterStopsAfterAnInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		_, reader, _, closed := spoolIntoPipe(ctx)
		cancel()
		got, err := io.ReadAll(reader)
		require.NoError(t, err)
		require.Len(t, got, spoolChunkBytes)
		require.ErrorIs(t, <-closed, context.Canceled)
	})
}
