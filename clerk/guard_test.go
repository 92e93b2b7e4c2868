package clerk

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCheckSchedule(t *testing.T) {
	for name, test := range map[string]struct {
		reads, newKeys int
		read, check    time.Duration
		want           []int
	}{
		"new keys":     {reads: 20_000, newKeys: 1, read: time.Second},
		"few repeats":  {reads: 31, read: time.Second},
		"a fast loop":  {reads: 100_000, want: []int{16384, 32768, 65536}},
		"a slow loop":  {reads: 400, read: 10 * time.Millisecond, want: []int{128, 256, 384}},
		"a long check": {reads: 2000, read: 10 * time.Millisecond, check: time.Second, want: []int{128, 1152}},
	} {
		var schedule checkSchedule
		var age time.Duration
		var checks []int
		for n := 1; n <= test.reads; n++ {
			age += test.read
			if schedule.isDue(n*test.newKeys, func() time.Duration { return age }) {
				checks = append(checks, n)
				schedule.recordCheck(age, age+test.check)
				age += test.check
			}
		}
		require.Equal(t, test.want, checks, name)
	}
}
