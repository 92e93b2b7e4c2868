//go:build e2e

package backends

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/register"
)

func TestPutHistory(t *testing.T) {
	var h putHistory
	put := func(value string, began, ended int64) {
		h.add("k", []byte(value), time.Unix(began, 0), time.Unix(ended, 0))
	}
	put("overwritten", 1, 2)
	put("concurrent", 3, 9)
	require.Equal(t, 7*time.Second, h.takeLongestPause())
	put("last", 8, 10)
	require.Equal(t, time.Second, h.takeLongestPause())

	for value, valid := range map[string]bool{"overwritten": false, "concurrent": true, "last": true, "never written": false} {
		wrong, err := h.verify(func(string) ([]byte, error) { return []byte(value), nil })
		require.NoError(t, err)
		require.Equal(t, valid, wrong == "", value)
	}
	wrong, err := h.verify(func(string) ([]byte, error) { return nil, register.ErrNotFound })
	require.NoError(t, err)
	require.NotEmpty(t, wrong, "a lost key")
	_, err = h.verify(func(string) ([]byte, error) { return nil, io.ErrClosedPipe })
	require.ErrorIs(t, err, io.ErrClosedPipe)
}

func TestRegisterNeedsASupportedScenario(t *testing.T) {
	o := Options{Command: []string{"replica"}, Backends: []string{"vr", "register"}, Scenarios: []string{Catchup}}
	require.ErrorContains(t, o.Validate(), "register has no scenario catchup")
	o.Scenarios = append(o.Scenarios, Failover)
	require.NoError(t, o.Validate())
}
