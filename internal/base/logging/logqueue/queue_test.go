package logqueue

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// output blocks until open is closed, and then takes delay for each line.
type output struct {
	open  chan struct{}
	delay time.Duration
	lines []string
}

func (o *output) Write(line []byte) (int, error) {
	<-o.open
	time.Sleep(o.delay)
	o.lines = append(o.lines, string(line))
	return len(line), nil
}

func newBlocked() (*output, *slog.Logger, *Queue) {
	o := &output{open: make(chan struct{})}
	logger, queue := Wrap(slog.New(slog.NewJSONHandler(o, nil)))
	logger.Info("first")
	synctest.Wait()
	return o, logger, queue
}

func TestBlockedOutputLosesTheOldestLinesAndCountsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, logger, queue := newBlocked()
		const lines = 1000
		logger.InfoContext(Keep(t.Context()), "kept")
		for i := range lines {
			logger.With("number", i).Info(strings.Repeat("x", 10_000))
			require.LessOrEqual(t, queue.bytes, bytesMax)
		}
		start := time.Now()
		require.False(t, queue.Wait())
		require.Equal(t, waitTimeout, time.Since(start))
		require.False(t, queue.Full(), "lines that may be dropped do not fill the queue")

		close(o.open)
		require.True(t, queue.Wait())
		dropped := int(queue.Dropped())
		require.Positive(t, dropped)
		require.Contains(t, o.lines[1], fmt.Sprintf(`"lines":%d}`, dropped))
		require.Contains(t, o.lines[2], "kept")
		require.Len(t, o.lines[3:], lines-dropped)
		for i, line := range o.lines[3:] {
			require.Contains(t, line, fmt.Sprintf(`"number":%d}`, dropped+i))
		}
	})
}

func TestKeptRecordsFillTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, logger, queue := newBlocked()
		kept := 0
		for ; !queue.Full(); kept++ {
			require.Less(t, kept, 1000)
			logger.InfoContext(Keep(t.Context()), "kept")
		}
		queue.Flush()
		close(o.open)
		require.True(t, queue.Wait())
		require.False(t, queue.Full())
		require.Len(t, o.lines, 1+kept)
	})
}

func TestFlushSkipsToTheLastLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, logger, queue := newBlocked()
		for range 1000 {
			logger.Info("backlog")
		}
		fmt.Fprint(queue.Writer(o), "the last error")
		o.delay = 10 * time.Millisecond
		close(o.open)
		start := time.Now()
		queue.Flush()
		require.LessOrEqual(t, time.Since(start), 2*waitTimeout)
		require.Equal(t, "the last error", o.lines[len(o.lines)-1])
	})
}

func TestQueuedValuesDoNotChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, logger, queue := newBlocked()
		members, counts, line := []string{"a"}, map[string]int{"a": 1}, []byte("a")
		logger.WithGroup("g").Info("", "members", members, slog.Group("h", "counts", counts), "error", errors.New("e"),
			"plain", struct{ N uint8 }{1}, "nil", nil, "none", []int(nil))
		_, _ = queue.Writer(o).Write(line)
		members[0], counts["a"], line[0] = "b", 2, 'b'
		close(o.open)
		require.True(t, queue.Wait())
		require.Contains(t, o.lines[1],
			`"g":{"members":["a"],"h":{"counts":"map[a:1]"},"error":"e","plain":{"N":1},"nil":null,"none":null}`)
		require.Equal(t, "a", o.lines[2])
	})
}

func TestWrapReusesAQueue(t *testing.T) {
	logger, queue := Wrap(slog.Default())
	_, again := Wrap(logger.With("a", 1))
	require.Same(t, queue, again)
}
