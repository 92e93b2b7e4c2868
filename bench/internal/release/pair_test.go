package main

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/internal/release/driver/protocol"
)

// fakeSide uses one core at all times, on a machine that slows down with every turn.
type fakeSide struct {
	cost  time.Duration
	turns *int
	err   error
}

func (s fakeSide) cpuTime() time.Duration { return time.Duration(time.Now().UnixNano()) }

func (s fakeSide) call(request protocol.Request) (protocol.Response, error) {
	if request.Timed == 0 {
		return protocol.Response{Callers: 1}, nil
	}
	*s.turns++
	each := s.cost * time.Duration(10+*s.turns)
	elapsed := each * time.Duration(request.Timed)
	time.Sleep(elapsed)
	return protocol.Response{Elapsed: elapsed, Latencies: []time.Duration{each}}, s.err
}

func TestAlternationCancelsDrift(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.NotEqual(t, turnOrder(1), turnOrder(2))
		for number := range 2 {
			turns := new(int)
			p := pair{order: turnOrder(number), sides: [2]side{fakeSide{1050, turns, nil}, fakeSide{1000, turns, nil}}}
			m, err := p.alternate(3 * time.Second)
			require.NoError(t, err)
			slow, fast := m.Builds[oldBuild], m.Builds[newBuild]
			require.InDelta(t, 1.05, fast.rate()/slow.rate(), 1e-9)
			require.Equal(t, slow.Timed, fast.Timed)
			require.Equal(t, slow.Elapsed, fast.RestCPU)
			require.Equal(t, slow.Elapsed+fast.Elapsed, fast.CPU)

			p.sides[newBuild] = fakeSide{1000, turns, io.EOF}
			_, err = p.alternate(time.Second)
			require.ErrorIs(t, err, io.EOF)
		}
	})
}

func TestTurnSize(t *testing.T) {
	for _, test := range []struct{ callers, operations, seconds, leadIn, timed int }{
		{64, 0, 0, 64, 256},
		{64, 100, 1, 64, 256},
		{64, 20_000, 2, 250, 2000},
		{1, 400, 1, 10, 80},
	} {
		leadIn, timed := turnSize(test.callers, test.operations, time.Duration(test.seconds)*time.Second)
		require.Equal(t, []int{test.leadIn, test.timed}, []int{leadIn, timed})
	}
}
