package features

import (
	"math/rand/v2"
	"strconv"
	"sync/atomic"
)

const (
	// prefix begins all keys.
	prefix = "user/"
	// Values are parts of a text, with a length from valueMin to valueMax.
	valueMin, valueMax = 80, 120
	textBytes          = 2 << 20
)

// data draws keys, values and shapes. Each depends only on the seed and its number, so both sides get the same.
type data struct {
	seed  uint64
	text  []byte
	picks atomic.Int64
}

func newData(seed uint64, round int) *data {
	const alphabet = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	d := &data{seed: seed, text: make([]byte, textBytes)}
	for i := range d.text {
		d.text[i] = alphabet[d.draw(i, len(alphabet))]
	}
	d.picks.Store(int64(round) << 32)
	return d
}

// draw returns the i-th random number below a limit.
func (d *data) draw(i, limit int) int {
	return int(rand.NewPCG(d.seed, uint64(i)).Uint64() % uint64(limit))
}

// pick draws a new number at each call.
func (d *data) pick(limit int) int { return d.draw(int(d.picks.Add(1)), limit) }

// name returns 11 hexadecimal digits. Names ascend with their numbers.
func (d *data) name(i int) string { return strconv.FormatInt(int64(1<<40+i<<12+d.draw(i, 1<<12)), 16) }

// key returns a key of 16 bytes.
func (d *data) key(i int) string { return prefix + d.name(i) }

func (d *data) value(i int) []byte {
	start := d.draw(i, textBytes-valueMax)
	length := valueMin + d.draw(i, valueMax-valueMin+1)
	return d.text[start : start+length]
}

// anyKey picks one of the row's keys.
func (s *system) anyKey() string { return s.data.key(s.data.pick(s.Size)) }
