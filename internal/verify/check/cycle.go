package check

import "slices"

// onCycle returns a transaction that is on a cycle, by a depth-first search.
func (g *graph) onCycle() (transaction int32, found bool) {
	visited, isOnPath := make([]bool, len(g.arcs)), make([]bool, len(g.arcs))
	var path []frame
	enter := func(node int32) {
		visited[node], isOnPath[node] = true, true
		path = append(path, frame{node, g.arcs[node]})
	}
	for root := range int32(len(g.arcs)) {
		if !visited[root] {
			enter(root)
		}
		for len(path) > 0 {
			top := &path[len(path)-1]
			if len(top.rest) == 0 {
				isOnPath[top.node] = false
				path = path[:len(path)-1]
				continue
			}
			to := top.rest[0].to
			top.rest = top.rest[1:]
			if isOnPath[to] { // points in time form no cycle by themselves, and have higher numbers than transactions
				cycle := path[slices.IndexFunc(path, func(f frame) bool { return f.node == to }):]
				return slices.MinFunc(cycle, func(a, b frame) int { return int(a.node - b.node) }).node, true
			}
			if !visited[to] {
				enter(to)
			}
		}
	}
	return 0, false
}

// frame is a node on the path of the search, with the arcs that are still to follow.
type frame struct {
	node int32
	rest []arc
}

// cycle returns a shortest cycle through a transaction that is on one.
func (g *graph) cycle(start int32) *Cycle {
	type step struct {
		from int32
		arc  arc
	}
	reachedBy := map[int32]step{}
	for queue := []int32{start}; len(queue) > 0; queue = queue[1:] {
		for _, a := range g.arcs[queue[0]] {
			if _, seen := reachedBy[a.to]; seen {
				continue
			}
			reachedBy[a.to] = step{from: queue[0], arc: a}
			queue = append(queue, a.to)
		}
		if _, back := reachedBy[start]; back {
			break
		}
	}
	// Walk back from the start to itself. Points in time are left out: two consecutive real-time arcs become one.
	found := &Cycle{}
	to := &g.history[start]
	for node := start; ; {
		s := reachedBy[node]
		if int(s.from) < len(g.history) {
			edge := Edge{From: &g.history[s.from], To: to, Kind: s.arc.kind}
			if s.arc.object >= 0 {
				edge.OID = g.objects.oids[s.arc.object]
			}
			found.Edges = append([]Edge{edge}, found.Edges...)
			to = edge.From
		}
		if node = s.from; node == start {
			return found
		}
	}
}
