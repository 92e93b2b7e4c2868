package sessions

// requestWindow assigns the request numbers of one session. It does no I/O. A number is open from its assignment until
// its outcome is known; the client acknowledges all numbers below the lowest open one.
type requestWindow struct {
	lowest, next uint64
	// states is a ring buffer with the size of the window. It has the state of each number from lowest to next-1.
	states []numberState
}

type numberState uint8

const (
	numberDone numberState = iota
	// numberOpen: a caller waits for its outcome.
	numberOpen
	// numberAbandoned: its outcome is unknown and no caller waits for it, but Ask may still be called.
	numberAbandoned
)

func newRequestWindow(window int) requestWindow {
	return requestWindow{lowest: 1, next: 1, states: make([]numberState, window)}
}

func (n *requestWindow) at(number uint64) *numberState {
	return &n.states[number%uint64(len(n.states))]
}

// take opens the next number; ok is false if the window is full.
func (n *requestWindow) take() (number, acknowledged uint64, ok bool) {
	if n.next-n.lowest >= uint64(len(n.states)) {
		return 0, 0, false
	}
	number = n.next
	n.next++
	*n.at(number) = numberOpen
	return number, n.lowest, true
}

// close closes a number whose outcome is known. It is idempotent.
func (n *requestWindow) close(number uint64) {
	if number < n.lowest || number >= n.next {
		return
	}
	*n.at(number) = numberDone
	for n.lowest < n.next && *n.at(n.lowest) == numberDone {
		n.lowest++
	}
}

// abandon records that no caller waits for a number whose outcome is not known. The number stays open, because Ask does
// not work for acknowledged numbers.
func (n *requestWindow) abandon(number uint64) {
	if number >= n.lowest && number < n.next {
		*n.at(number) = numberAbandoned
	}
}

// stuck reports whether the window is full and starts with an abandoned number. The session is then useful only for
// Ask.
func (n *requestWindow) stuck() bool {
	return n.next-n.lowest >= uint64(len(n.states)) && *n.at(n.lowest) == numberAbandoned
}
