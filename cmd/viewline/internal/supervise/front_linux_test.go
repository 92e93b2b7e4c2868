package supervise

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRelayTellsASignalToTheGroupFromOneToTheFront(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, witnessed, passed := make(chan os.Signal), make(chan syscall.Signal), make(chan Interrupt, 3)
		go relay(t.Context().Done(), own, witnessed, func(interrupt Interrupt) { passed <- interrupt })
		own <- syscall.SIGTERM // as from timeout, which signals its child and then its group
		time.Sleep(witnessWindow / 2)
		witnessed <- syscall.SIGTERM
		own <- syscall.SIGTERM
		require.Equal(t, Interrupt{Signal: syscall.SIGTERM, ToGroup: true}, <-passed)
		close(witnessed)
		own <- syscall.SIGTERM
		require.Equal(t, Interrupt{Signal: syscall.SIGTERM}, <-passed)
		synctest.Sleep(time.Minute)
		require.Empty(t, passed)
	})
}
