package starvation

import (
	"slices"

	"golang.org/x/sync/errgroup"
)

// sharingStream is the stream of dice for drawSharing.
const sharingStream = 50

// drawSharing lets goroutines share the transaction of some programs.
func (p *program) drawSharing() {
	if d := newDice(p.seed, sharingStream); d.percent(30) {
		p.goroutines = oneOf(d, 1, 2, 4, 16)
	}
}

// runTogether runs all steps at the same time, and divides the operations of each among goroutines. The puts of areaOut
// keep their order, because checkWrites must know the last one.
func (f *function) runTogether() error {
	if f.has(step.needsSnapshot) {
		if err := f.openSnapshot(); err != nil {
			return err
		}
	}
	var group errgroup.Group
	var parts []*function
	start := func(work func(part *function) error) {
		part := &function{call: f.call, tx: f.tx, snapshot: f.snapshot, number: f.number}
		parts = append(parts, part)
		group.Go(func() error { return work(part) })
	}
	start(func(part *function) error { return part.performSteps(step.isOrdered) })
	for at, s := range f.steps {
		for first := 0; !s.isOrdered() && first < min(s.count, f.goroutines); first++ {
			start(func(part *function) error { return part.performStep(at, first, f.goroutines) })
		}
	}
	err := group.Wait()
	for _, part := range parts {
		f.reads = slices.Concat(f.reads, part.reads)
		f.writes = slices.Concat(f.writes, part.writes)
	}
	return err
}

func (s step) isOrdered() bool {
	return s.kind == stepPutStamped || (s.kind == stepPut && s.area == areaOut)
}
