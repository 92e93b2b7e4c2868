package progress

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func at(second int) time.Time { return time.Unix(int64(second), 0) }

func down(node, from int) Fault { return Fault{Node: node, Disables: true, From: at(from)} }
func link(a, b, from int) Fault { return Fault{Node: a, Peer: b, From: at(from)} }
func slow(node, from int) Fault {
	return Fault{Node: node, Latency: 500 * time.Millisecond, From: at(from)}
}

func ended(f Fault, until int) Fault {
	f.Until = at(until)
	return f
}

func TestJudge(t *testing.T) {
	for name, c := range map[string]struct {
		faults    []Fault
		pause     [2]int // of shard 2
		elections []int
		want      error
	}{
		"no fault":                 {nil, [2]int{10, 16}, nil, ErrPause},
		"one fault":                {[]Fault{down(1, 10)}, [2]int{10, 15}, nil, nil},
		"one fault, too long":      {[]Fault{down(1, 10)}, [2]int{10, 16}, nil, ErrPause},
		"a late pause without end": {[]Fault{down(1, 10)}, [2]int{190, 300}, nil, ErrPause},
		"two faults":               {[]Fault{down(1, 10), link(1, 2, 12)}, [2]int{10, 20}, nil, nil},
		"two faults, too long":     {[]Fault{down(1, 10), link(1, 2, 12)}, [2]int{10, 21}, nil, ErrPause},
		"before the second fault":  {[]Fault{down(1, 10), link(1, 2, 17)}, [2]int{10, 18}, nil, ErrPause},
		"an isolated node":         {[]Fault{link(1, 2, 10), link(3, 1, 10)}, [2]int{10, 21}, nil, ErrPause},
		"no majority":              {[]Fault{down(1, 10), down(2, 10)}, [2]int{10, 300}, nil, nil},
		"no connected majority":    {[]Fault{down(1, 10), link(2, 3, 10)}, [2]int{10, 300}, nil, nil},
		"a majority returns":       {[]Fault{down(1, 10), ended(down(2, 10), 50)}, [2]int{10, 60}, nil, nil},
		"it returns too late":      {[]Fault{down(1, 10), ended(down(2, 10), 50)}, [2]int{10, 61}, nil, ErrPause},
		"a slow minority":          {[]Fault{slow(1, 10)}, [2]int{10, 16}, nil, ErrPause},
		"a slow majority":          {[]Fault{slow(1, 10), link(2, 3, 10)}, [2]int{10, 30}, nil, nil},
		"a slow majority stops":    {[]Fault{slow(1, 10), link(2, 3, 10)}, [2]int{10, 31}, nil, ErrPause},
		"a slow majority recovers": {[]Fault{ended(slow(1, 10), 28), down(2, 10)}, [2]int{10, 30}, nil, nil},
		"early elections":          {[]Fault{down(1, 10)}, [2]int{}, []int{11, 12, 13, 14, 20, 30, 40}, nil},
		"rare elections":           {[]Fault{down(1, 10)}, [2]int{}, []int{20, 40, 60, 80, 100}, nil},
		"frequent elections":       {[]Fault{down(1, 10)}, [2]int{}, []int{20, 100, 120, 140, 159}, ErrUnsettled},
	} {
		t.Run(name, func(t *testing.T) {
			record := Record{at(0), at(200), map[uint32][]time.Time{}, map[uint32][]time.Time{}, nil}
			for second := range 200 {
				record.Commits[1] = append(record.Commits[1], at(second))
				if second <= c.pause[0] || second >= c.pause[1] {
					record.Commits[2] = append(record.Commits[2], at(second))
				}
			}
			for _, second := range c.elections {
				record.Elections[0] = append(record.Elections[0], at(second))
			}
			require.ErrorIs(t, Judge(c.faults, record), c.want)
		})
	}
}

func TestAPrimaryMustNotReturnToAFullDisk(t *testing.T) {
	full := Fault{Node: 3, Disables: true, Full: true, From: at(10)}
	for name, c := range map[string]struct {
		faults []Fault
		change Succession
		want   error
	}{
		"it returns":             {[]Fault{full}, Succession{1, 1, 3, at(70)}, ErrReturned},
		"another node":           {[]Fault{full}, Succession{1, 1, 2, at(70)}, nil},
		"before it is noticed":   {[]Fault{full}, Succession{1, 1, 3, at(12)}, nil},
		"after space is freed":   {[]Fault{ended(full, 50)}, Succession{1, 1, 3, at(70)}, nil},
		"the source has a fault": {[]Fault{full, link(3, 1, 10)}, Succession{1, 1, 3, at(70)}, nil},
		"a slow majority":        {[]Fault{full, slow(2, 10)}, Succession{1, 1, 3, at(70)}, nil},
	} {
		record := Record{From: at(0), Until: at(200), Successions: []Succession{c.change}}
		require.ErrorIs(t, Judge(c.faults, record), c.want, name)
	}
}
