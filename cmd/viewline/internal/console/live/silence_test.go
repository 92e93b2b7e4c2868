package live

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMissedPollsBecomeEvents(t *testing.T) {
	var s silence
	for i, poll := range []struct {
		responds bool
		stream   error
		want     []string
	}{
		{true, nil, nil},
		{false, nil, []string{"disconnect"}},
		{false, nil, nil},
		{true, nil, []string{"reconnect"}},
		{false, io.EOF, nil}, // the tracer reports the loss and the return
		{true, nil, nil},
	} {
		summary := &Summary{Nodes: []Node{{Address: "a:1", Reachable: poll.responds}}}
		var got []string
		for _, e := range s.update(summary, map[string]error{"a:1": poll.stream}) {
			require.Equal(t, "a:1", e.Node)
			got = append(got, e.Fault.Type)
		}
		require.Equal(t, poll.want, got, "poll %d", i)
	}
}
