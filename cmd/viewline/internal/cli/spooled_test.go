package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var errLater = errors.New("a later failure of the command")

// spoolIntoPipe writes more than both spools' memory, and closes the writer. It returns when nothing more happens.
func spoolIntoPipe(
	ctx context.Context, fallbackBytes int,
) (text []byte, reader *io.PipeReader, written, closed chan error) {
	text = make([]byte, 3*spoolMemoryBytes+1)
	rand.NewChaCha8([32]byte{}).Read(text)
	reader, pipe := io.Pipe()
	written, closed = make(chan error, 1), make(chan error, 1)
	go func() {
		defer pipe.Close()
		w := NewSpooledWriter(ctx, pipe)
		w.fallbackBytes = fallbackBytes
		_, err := w.Write(text)
		written <- w.Explain(cmp.Or(err, errLater))
		closed <- w.Close()
	}()
	synctest.Wait()
	return text, reader, written, closed
}

func TestSpooledWriterWaitsForItsReaderOnlyWithoutRoom(t *testing.T) {
	for _, test := range []struct {
		directory     string
		fallbackBytes int
		waits         bool
	}{
		{".", spoolMemoryBytes, false},
		{"missing", spoolFallbackBytes, false},
		{"missing", spoolMemoryBytes, true},
	} {
		t.Setenv("TMPDIR", filepath.Join(t.TempDir(), test.directory))
		synctest.Test(t, func(t *testing.T) {
			text, reader, written, closed := spoolIntoPipe(t.Context(), test.fallbackBytes)
			assert.Equal(t, test.waits, len(written) == 0)
			got, err := io.ReadAll(reader)
			require.NoError(t, err)
			require.True(t, bytes.Equal(text, got))
			explained := <-written
			require.ErrorIs(t, explained, errLater)
			require.Equal(t, test.waits, strings.Contains(explained.Error(), "TMPDIR has no room"))
			require.NoError(t, <-closed)
		})
	}
}

func TestSpooledWriterReportsAFailedOutput(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	synctest.Test(t, func(t *testing.T) {
		_, reader, written, closed := spoolIntoPipe(t.Context(), spoolMemoryBytes)
		require.NoError(t, reader.Close())
		require.ErrorIs(t, <-written, io.ErrClosedPipe)
		require.ErrorIs(t, <-closed, io.ErrClosedPipe)
	})
}

func TestSpooledWriterStopsAfterAnInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		_, reader, _, closed := spoolIntoPipe(ctx, spoolMemoryBytes)
		cancel()
		got, err := io.ReadAll(reader)
		require.NoError(t, err)
		require.Len(t, got, spoolChunkBytes)
		require.ErrorIs(t, <-closed, context.Canceled)
	})
}
