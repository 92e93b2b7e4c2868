package waitqueue

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWaitBelongsToTheKeyThatBlockedLongest(t *testing.T) {
	var wait WaitTime
	wait.Extend("first", time.Unix(0, 0), time.Unix(1, 0))
	wait.Extend("hot", time.Unix(1, 0), time.Unix(5, 0))
	wait.Extend("last", time.Unix(5, 0), time.Unix(7, 0))
	require.Equal(t, "hot", wait.Key)
	require.Equal(t, time.Unix(7, 0), wait.Ended)
}
