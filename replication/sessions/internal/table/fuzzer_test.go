package table

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	"github.com/viewline/viewline/internal/base/omit"
)

// coverage counts the cases that a run has exercised. A run proves nothing about a case that it never reached.
type coverage map[string]int

// kinds are the cases that every run must cover.
func kinds() []string {
	return []string{
		"executed", "repeated", "reply dropped", "session dropped", "below", "above", "malformed", "registered", "evicted",
		"restored", "snapshots",
	}
}

// fuzzer generates the operations of faulty clients, and compares the model with two tables that batch the log
// differently.
type fuzzer struct {
	random   *rand.Rand
	options  Options
	tables   [2]*Table
	machines [2]*counter
	model    model
	sum      uint64 // the model's counter
	op       uint64
	clients  []*fuzzClient
	old      [][]byte // logged operations, the source of duplicates
	frozen   []frozenAt
	seen     coverage
}

// fuzzClient is one session as its client sees it. It asks and acknowledges at random.
type fuzzClient struct{ session, nonce, low, next uint64 }

type frozenAt struct {
	frozen *Frozen
	bytes  []byte
}

// counter adds one for each operation, and remembers what it executed and where.
type counter struct {
	sum    uint64
	times  map[string]int
	failed error
	last   uint64
	calls  int
}

// countedReply returns a reply whose length depends on the operation's last byte.
func countedReply(sum, op uint64, operation []byte) []byte {
	reply := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, sum), op)
	return append(reply, make([]byte, operation[len(operation)-1])...)
}

func (c *counter) apply(first uint64, operations [][]byte) [][]byte {
	c.calls++
	replies := make([][]byte, len(operations))
	for i, operation := range operations {
		op := first + uint64(i)
		if op <= c.last {
			c.failed = fmt.Errorf("operation %d after %d", op, c.last)
		}
		c.last = op
		c.sum++
		// The operation's first 16 bytes are its session and number: they are executed once, ever.
		if c.times[string(operation[:16])]++; c.times[string(operation[:16])] > 1 {
			c.failed = fmt.Errorf("request %x was executed again at %d", operation[:16], op)
		}
		replies[i] = countedReply(c.sum, op, operation)
	}
	return replies
}

func newPlayer(seed uint64, omitted omit.Set) *fuzzer {
	random := rand.New(rand.NewPCG(seed, 1))
	options := Options{
		SessionsMax: 1 + random.IntN(6), WindowMax: 1 + random.IntN(9), SessionReplyBytesMax: 60 + random.IntN(200),
	}
	options.ReplyBytesMax = options.SessionReplyBytesMax + random.IntN(400)
	p := &fuzzer{random: random, options: options, model: model{options: options}, seen: coverage{}}
	omitted.Apply(&p.options)
	for i := range p.tables {
		p.tables[i], p.machines[i] = New(p.options), &counter{times: map[string]int{}}
	}
	return p
}

// play runs a number of batches, and returns the first mismatch.
func (f *fuzzer) play(batches int) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("panic: %v", r)
		}
	}()
	for range batches {
		if err := f.batch(); err != nil {
			return err
		}
		if f.random.IntN(6) == 0 {
			if err := f.checkpoint(); err != nil {
				return err
			}
		}
	}
	for _, at := range f.frozen {
		if got := frozenBytes(at.frozen); !bytes.Equal(at.bytes, got) {
			return fmt.Errorf("a snapshot changed after it was taken")
		}
		f.seen["snapshots"]++
	}
	return f.bounds()
}

func (f *fuzzer) batch() error {
	operations := make([][]byte, 1+f.random.IntN(12))
	first := f.op + 1 + uint64(f.random.IntN(2)) // a log may have entries that are not for the machine
	for i := range operations {
		operations[i] = f.draw()
	}
	f.op = first + uint64(len(operations)) - 1
	want := make([][]byte, len(operations))
	for i, operation := range operations {
		want[i] = f.model.apply(first+uint64(i), operation, func(op uint64, operation []byte) []byte {
			f.sum++
			return countedReply(f.sum, op, operation)
		})
	}
	for which, t := range f.tables {
		var got [][]byte
		for from := 0; from < len(operations); {
			to := len(operations)
			if which == 1 {
				to = from + 1 + f.random.IntN(len(operations)-from)
			}
			results, err := t.Apply(first+uint64(from), operations[from:to], f.machines[which].apply)
			if err != nil {
				return err
			}
			got, from = append(got, results...), to
		}
		if f.machines[which].failed != nil {
			return f.machines[which].failed
		}
		for i := range want {
			if !bytes.Equal(want[i], got[i]) {
				return fmt.Errorf("operation %d of table %d: %x, not %x", first+uint64(i), which, got[i], want[i])
			}
		}
	}
	f.old = append(f.old, operations...)
	f.learn(first, operations, want)
	if one, other := frozenBytes(f.tables[0].Freeze()), frozenBytes(f.tables[1].Freeze()); !bytes.Equal(one, other) {
		return fmt.Errorf("at operation %d the tables differ", f.op)
	}
	return f.bounds()
}

// draw makes one operation.
func (f *fuzzer) draw() []byte {
	switch n := f.random.IntN(100); {
	case n < 1 || len(f.clients) == 0:
		return Register(f.random.Uint64())
	case n < 3:
		junk := make([]byte, f.random.IntN(50))
		for i := range junk {
			junk[i] = byte(f.random.IntN(4))
		}
		return junk
	case n < 15 && len(f.old) > 0: // a duplicate of any age
		return f.old[max(0, len(f.old)-1-f.random.IntN(40))]
	}
	c := f.clients[len(f.clients)-1-f.random.IntN(min(len(f.clients), f.options.SessionsMax+1))]
	r := Request{Session: c.session, Nonce: c.nonce, Number: c.low + uint64(f.random.IntN(f.options.WindowMax+2))}
	switch f.random.IntN(20) {
	case 0, 1, 2, 3, 4, 5: // responses arrived: the window advances
		c.low += uint64(f.random.IntN(f.options.WindowMax + 3))
	case 6, 7, 8, 9, 10, 11:
		c.next = max(c.next, c.low)
		r.Number = c.next
		c.next++
	case 12:
		r.Nonce++
	}
	r.Acknowledged = min(c.low, r.Number)
	if f.random.IntN(4) == 0 {
		r.Acknowledged = uint64(f.random.IntN(int(r.Acknowledged) + 1))
	}
	r.Operation = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, r.Session), r.Number)
	r.Operation = append(r.Operation, byte(f.random.IntN(90)))
	return r.Encode()
}

func (f *fuzzer) learn(first uint64, operations, results [][]byte) {
	for i, data := range results {
		result, _ := ReadResult(data)
		switch result.Status {
		case StatusRegistered:
			_, r := decodeOperation(operations[i])
			f.clients = append(f.clients, &fuzzClient{session: result.Session, nonce: r.Nonce, low: 1, next: 1})
			f.seen["registered"]++
		case StatusExecuted:
			if result.Op == first+uint64(i) {
				f.seen["executed"]++
			} else {
				f.seen["repeated"]++
			}
		case StatusReplyDropped:
			f.seen["reply dropped"]++
		case StatusSessionDropped:
			f.seen["session dropped"]++
		case StatusBelowWindow:
			f.seen["below"]++
		case StatusAboveWindow:
			f.seen["above"]++
		case StatusMalformed:
			f.seen["malformed"]++
		}
	}
}

// checkpoint takes a snapshot for later verification, and replaces one table with a restored copy.
func (f *fuzzer) checkpoint() error {
	which := f.random.IntN(2)
	frozen := f.tables[which].Freeze()
	data := frozenBytes(frozen)
	f.frozen = append(f.frozen, frozenAt{frozen: frozen, bytes: data})
	if len(f.frozen) > 8 {
		f.frozen = f.frozen[1:]
	}
	if f.random.IntN(2) == 0 {
		return nil
	}
	restored, err := Restore(f.options, bufio.NewReader(bytes.NewReader(data)))
	if err != nil {
		return err
	}
	if !bytes.Equal(data, frozenBytes(restored.Freeze())) {
		return fmt.Errorf("a restored table differs")
	}
	f.seen["evicted"] += int(f.tables[which].Counts().SessionsDropped)
	f.tables[which] = restored
	f.seen["restored"]++
	return nil
}

// bounds recomputes the tables' sizes, and checks them against the options.
func (f *fuzzer) bounds() error {
	for _, t := range f.tables {
		sum := 0
		for s := t.used.oldest; s != nil; s = s.links[byUse].newer {
			own := 0
			for i := range s.slots {
				own += len(s.slots[i].reply)
			}
			if own != s.bytes || own > t.options.SessionReplyBytesMax || s.base != s.low || len(s.slots) > 2*t.options.WindowMax {
				return fmt.Errorf("session %d: %d bytes of %d, window from %d (%d)", s.id, own, s.bytes, s.base, s.low)
			}
			sum += own
		}
		if sum != t.bytes || sum > t.options.ReplyBytesMax || len(t.sessions) > t.options.SessionsMax || len(t.admitted) > 0 {
			return fmt.Errorf("%d bytes of %d in %d sessions", sum, t.bytes, len(t.sessions))
		}
	}
	f.seen["runs"] = f.machines[0].calls
	return nil
}

func frozenBytes(f *Frozen) []byte {
	var data bytes.Buffer
	if n, err := f.WriteTo(&data); err != nil || n != int64(data.Len()) {
		panic(fmt.Sprint(n, err))
	}
	return data.Bytes()
}
