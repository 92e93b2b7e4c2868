package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/base/enum"
	"github.com/viewline/viewline/txn"
)

// EdgeKind says why one transaction must come before another.
type EdgeKind uint8

// The kinds of dependency of Adya, Liskov and O'Neil, and real time.
const (
	WriteRead  EdgeKind = iota + 1 // the second read what the first wrote
	WriteWrite                     // the second wrote the next version of what the first wrote
	ReadWrite                      // the second wrote the next version of what the first read
	Realtime                       // the first had ended before the second began
)

// String returns the kind's name.
func (k EdgeKind) String() string {
	names := [...]string{"no edge", "wr", "ww", "rw", "real time"}
	return enum.Name(k, names[:], "edge %d")
}

// Edge says that From must come before To in every serial order.
type Edge struct {
	From, To *Transaction
	Kind     EdgeKind
	OID      string // empty for real time
}

// Cycle is a set of dependencies that no serial order can satisfy.
type Cycle struct{ Edges []Edge }

// Error returns the cycle on one line.
func (c *Cycle) Error() string {
	var text strings.Builder
	text.WriteString("check: a cycle of dependencies: ")
	for _, edge := range c.Edges {
		fmt.Fprintf(&text, "%v -%v", edge.From, edge.Kind)
		if edge.OID != "" {
			fmt.Fprintf(&text, " %q", edge.OID)
		}
		text.WriteString("-> ")
	}
	if len(c.Edges) > 0 {
		text.WriteString(c.Edges[0].From.String())
	}
	return text.String()
}

// arc is an Edge with numbers instead of pointers. Its object is the key's number, or -1 for real time.
type arc struct {
	to     int32
	object int32
	kind   EdgeKind
}

// graph holds the dependencies. Nodes below len(history) are transactions. The other nodes are points in time that
// stand for 'everything that had ended by then', so that real time needs only one or two arcs for each transaction.
type graph struct {
	history []Transaction
	objects keyTable
	arcs    [][]arc
}

// Graph builds the dependency graph of a history, with the versions of each key ordered by timestamp, and returns a
// *Cycle if it has one. A read of a version or value that no transaction wrote gives a *Counterexample, as does an
// atomic operation that does not fit the previous version.
func Graph(history []Transaction) error {
	g := &graph{history: history, objects: keyTable{numbers: make(map[string]int32)}, arcs: make([][]arc, len(history), 2*len(history))}
	versions, err := g.versions()
	if err != nil {
		return err
	}
	if err := g.addDependencies(versions); err != nil {
		return err
	}
	g.addRealTime()
	if transaction, found := g.onCycle(); found {
		return g.cycle(transaction)
	}
	return nil
}

// version is the state of a key after one write.
type version struct {
	ts      txn.Timestamp
	expires txn.Timestamp // or 0
	writer  int32
	present bool
	// value is compared with Read.Value, and digest with the Hash of Read.Bytes. Each is 0 if it is unknown. Keeping the
	// bytes would take quadratic memory for a series of appends.
	value, digest uint64
}

func (v *version) presentAt(ts txn.Timestamp) bool {
	return v.present && (v.expires == 0 || ts < v.expires)
}

func (v *version) hasValueOf(read Read) bool {
	return (read.Value == 0 || v.value == 0 || read.Value == v.value) &&
		(read.Bytes == nil || v.digest == 0 || Hash(*read.Bytes) == v.digest)
}

// versions returns every key's versions, oldest first.
func (g *graph) versions() ([][]version, error) {
	var all [][]version
	var states []keyState
	for _, i := range inOrder(g.history) {
		t := &g.history[i]
		for k := range t.Writes {
			write := &t.Writes[k]
			object := g.objects.number(write.OID)
			if int(object) == len(all) {
				all, states = append(all, nil), append(states, keyState{})
			}
			state := &states[object]
			if !state.write(write, t.TS, nil) {
				return nil, misfit(t, write)
			}
			v := version{ts: t.TS, expires: state.expires, writer: i, present: state.present, value: state.value}
			if state.bytes != nil {
				v.digest = Hash(state.bytes)
			}
			all[object] = append(all[object], v)
		}
	}
	return all, nil
}

func (g *graph) addDependencies(all [][]version) error {
	for object, versions := range all {
		for i := 1; i < len(versions); i++ {
			g.add(versions[i-1].writer, arc{to: versions[i].writer, object: int32(object), kind: WriteWrite})
		}
	}
	for i := range g.history {
		for _, read := range g.history[i].Reads {
			if read.AnyVersion && read.Present {
				continue
			}
			object := g.objects.number(read.OID)
			var versions []version
			if int(object) < len(all) {
				versions = all[object]
			}
			at, ok := find(versions, read, &g.history[i])
			if !ok || at >= 0 && versions[at].writer == int32(i) {
				return &Counterexample{Transaction: g.history[i], OID: read.OID, Read: read, Why: "it read a value that no transaction wrote"}
			}
			if at >= 0 {
				g.add(versions[at].writer, arc{to: int32(i), object: object, kind: WriteRead})
			}
			if at+1 < len(versions) {
				g.add(int32(i), arc{to: versions[at+1].writer, object: object, kind: ReadWrite})
			}
		}
	}
	return nil
}

// find returns the index of the version that was read, or -1 for the absence before the first version. A read of an
// absent key matches any earlier period of absence; find chooses the newest, which is the most favorable for the
// reader.
func find(versions []version, read Read, reader *Transaction) (int, bool) {
	byTimestamp := func(v version, ts txn.Timestamp) int { return cmp.Compare(v.ts, ts) }
	if read.Present {
		at, found := slices.BinarySearchFunc(versions, read.Version, byTimestamp)
		return at, found && versions[at].presentAt(reader.TS) && versions[at].hasValueOf(read)
	}
	bound := reader.TS
	if reader.Snapshot {
		bound++ // a snapshot sees versions with its own timestamp
	}
	at, _ := slices.BinarySearchFunc(versions, bound, byTimestamp)
	at--
	// An expiry counts only if it came before the next write.
	for until := reader.TS; at >= 0 && versions[at].presentAt(until); at-- {
		until = versions[at].ts
	}
	return at, true
}

// add adds an arc. Arcs from a transaction to itself are ignored: it may write what it has read.
func (g *graph) add(from int32, a arc) {
	if from != a.to {
		g.arcs[from] = append(g.arcs[from], a)
	}
}

// addRealTime adds a point in time for every end, in order. Each ended transaction leads to its point, each point
// to the next one, and the last point before a start to the transaction that starts.
func (g *graph) addRealTime() {
	ended, begun := make([]int32, 0, len(g.history)), make([]int32, 0, len(g.history))
	for i := range g.history {
		if g.history[i].End != 0 {
			ended = append(ended, int32(i))
		}
		begun = append(begun, int32(i))
	}
	slices.SortFunc(ended, func(a, b int32) int { return cmp.Compare(g.history[a].End, g.history[b].End) })
	slices.SortFunc(begun, func(a, b int32) int { return cmp.Compare(g.history[a].Start, g.history[b].Start) })
	next := 0
	moment := int32(-1)
	for _, i := range begun {
		for next < len(ended) && g.history[ended[next]].End < g.history[i].Start {
			g.arcs = append(g.arcs, nil)
			now := int32(len(g.arcs) - 1)
			g.add(ended[next], arc{to: now, object: -1, kind: Realtime})
			if moment >= 0 {
				g.add(moment, arc{to: now, object: -1, kind: Realtime})
			}
			moment = now
			next++
		}
		if moment >= 0 {
			g.add(moment, arc{to: i, object: -1, kind: Realtime})
		}
	}
}
