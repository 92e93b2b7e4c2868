package telemetry

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/logging/lograte"
)

// inBubble runs a test in virtual time. Each call of lines returns the new log lines.
func inBubble(t *testing.T, test func(l *Notices, lines func() []string)) {
	t.Helper()
	synctest.Test(t, func(*testing.T) {
		var text bytes.Buffer
		test(NewNotices(slog.New(slog.NewTextHandler(&text, nil))), func() []string {
			defer text.Reset()
			return strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n")
		})
	})
}

func TestNoticeIsLoggedOncePerMinute(t *testing.T) {
	inBubble(t, func(l *Notices, lines func() []string) {
		for range 100 {
			l.Warn("refused", "a", "peer", "a")
			l.Warn("refused", "b", "peer", "b")
			l.Warn("altered", "a", "peer", "a")
		}
		require.Len(t, lines(), 3, "one for each message and subject")
		time.Sleep(lograte.Window - 1)
		l.Warn("refused", "a", "peer", "a")
		require.Equal(t, []string{""}, lines())
		time.Sleep(time.Nanosecond)
		l.Warn("refused", "a", "peer", "a")
		logged := lines()
		require.Len(t, logged, 1)
		require.Contains(t, logged[0], "level=WARN msg=refused peer=a held_back=100")
		time.Sleep(lograte.Window)
		l.Warn("refused", "a", "peer", "a")
		require.NotContains(t, lines()[0], "held_back", "nothing was suppressed")
	})
}

func TestSubjectsAreBounded(t *testing.T) {
	inBubble(t, func(l *Notices, lines func() []string) {
		for i := range 10 * subjectsMax {
			l.Warn("refused", fmt.Sprint(i))
			l.Warn("altered", fmt.Sprint(i))
		}
		require.Len(t, lines(), subjectsMax+2, "excess subjects share one limiter per message")
		require.LessOrEqual(t, len(l.limiters), subjectsMax+2)
		time.Sleep(lograte.Window)
		l.Warn("refused", "new")
		require.Len(t, lines(), 1)
		require.Len(t, l.limiters, 1, "expired limiters are evicted")
	})
}
