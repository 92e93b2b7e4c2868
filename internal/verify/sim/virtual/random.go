package virtual

import "time"

// Random is a stream of random numbers (splitmix64). Its zero value is the stream of seed 0.
type Random struct{ state uint64 }

// NewRandom returns one of the streams of a seed.
func NewRandom(seed, stream uint64) *Random {
	r := &Random{state: seed}
	r.state = r.Uint64() ^ stream*0xd1342543de82ef95
	return r
}

// Uint64 returns the next number.
func (r *Random) Uint64() uint64 {
	r.state += 0x9e3779b97f4a7c15
	x := r.state
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Below returns a number from 0 to n-1.
func (r *Random) Below(n int) int { return int(r.Uint64() >> 33 % uint64(n)) }

// Between returns a number from least to most.
func (r *Random) Between(least, most int) int { return least + r.Below(most-least+1) }

// Chance returns true with a probability of permille/1000.
func (r *Random) Chance(permille int) bool { return permille > 0 && r.Below(1000) < permille }

// Span returns a duration from least to most.
func (r *Random) Span(least, most time.Duration) time.Duration {
	if most <= least {
		return least
	}
	return least + time.Duration(r.Uint64()>>1%uint64(most-least+1))
}
