package features

import (
	"context"
	"fmt"
	"slices"

	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/tree"
)

// node is a node of a tree. Its ID is its position among the nodes. A top node has the parent -1 and the depth 0.
type node struct {
	id, parent, depth int
	path              string
}

// nodes returns the trees of a fixture. A parent precedes its children.
func (d *data) nodes(shape fixture, size int) (nodes []node) {
	for i := range size {
		n := node{id: i, parent: -1, path: "/" + d.name(i)}
		switch {
		case i == 0:
		case shape == wideTree:
			n.parent = 0
		case shape == mixedTree:
			n.parent = d.draw(i, (i+7)/8)
		case nodes[i-1].depth < tree.DepthMax/2+d.draw(i, tree.DepthMax/2): // otherwise a new chain begins
			n.parent = i - 1
		}
		if n.parent >= 0 {
			n.depth = nodes[n.parent].depth + 1
			n.path = nodes[n.parent].path + n.path
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// level returns the nodes at one depth.
func level(nodes []node, depth int) []node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n node) bool { return n.depth != depth })
}

func (s *system) treeContents() contents {
	nodes := s.data.nodes(s.row.fixture, s.Size)
	return contents{
		columns: "(id int unique, parent int, name text, value text, primary key (parent, name))",
		record: func(i int) string {
			return fmt.Sprintf("%d,%d,%s,%s", i, nodes[i].parent, s.data.key(i), s.data.value(i))
		},
		write: func(ctx context.Context, s *system) error { return s.createNodes(ctx, nodes) },
	}
}

func (s *system) openTree() (*tree.Tree, error) { return tree.New(s.clerk, "t") }

// createNodes creates one level after another, so that each parent exists before its children.
func (s *system) createNodes(ctx context.Context, nodes []node) error {
	t, err := s.openTree()
	for depth := 0; depth < tree.DepthMax && err == nil; depth++ {
		peers := level(nodes, depth)
		err = concurrently(ctx, len(peers), func(ctx context.Context, i int) error {
			_, err := t.Create(ctx, peers[i].path, s.data.value(peers[i].id))
			return err
		})
	}
	return err
}

// visit works on a top node, and returns the number of nodes that it has covered, including the top.
type visit func(ctx context.Context, top node) (int, error)

// visitTops returns an operation that visits each top node in turn. The visits must cover all nodes.
func (s *system) visitTops(do visit) operation {
	tops := level(s.data.nodes(s.row.fixture, s.Size), 0)
	return func(ctx context.Context) error {
		found := 0
		for _, top := range tops {
			covered, err := do(ctx, top)
			if err != nil {
				return err
			}
			found += covered
		}
		return s.expectAll(found)
	}
}

// onTree times a visit of viewline to each top node.
func onTree(visitOf func(*system, *tree.Tree) visit) preparation {
	return func(ctx context.Context, s *system) (operation, error) {
		if err := s.connect(ctx); err != nil {
			return nil, err
		}
		t, err := s.openTree()
		return s.visitTops(visitOf(s, t)), err
	}
}

func listChildren(_ *system, t *tree.Tree) visit {
	return func(ctx context.Context, top node) (int, error) {
		children, err := count(t.List(ctx, top.path, tree.ListOptions{}))
		return 1 + children, err
	}
}

func countChildren(_ *system, t *tree.Tree) visit {
	return func(ctx context.Context, top node) (int, error) {
		stat, err := t.Stat(ctx, top.path)
		return 1 + stat.Children, err
	}
}

func walkTree(_ *system, t *tree.Tree) visit {
	return func(ctx context.Context, top node) (int, error) { return count(t.Walk(ctx, top.path)) }
}

// removeTree takes the size of each tree from the fixture, because RemoveAll does not return it.
func removeTree(s *system, t *tree.Tree) visit {
	sizes := map[int]int{}
	top := 0
	for _, n := range s.data.nodes(s.row.fixture, s.Size) { // the nodes of a tree are adjacent
		if n.depth == 0 {
			top = n.id
		}
		sizes[top]++
	}
	return func(ctx context.Context, top node) (int, error) { return sizes[top.id], t.RemoveAll(ctx, top.path) }
}

// The counterparts of the visits. Their parameter is the ID of a top node.
const (
	listInSQL    = "select * from t where parent = $1 order by name"
	subtreeInSQL = "with recursive s as (select * from t where id = $1 " +
		"union all select t.* from t join s on t.parent = s.id) "
	walkInSQL   = subtreeInSQL + "select * from s"
	removeInSQL = subtreeInSQL + "delete from t where id in (select id from s)"
)

// onTreeInSQL times a statement for each top node, so that PostgreSQL gets as many calls as viewline. omitted is 1 if
// the statement's rows omit the top.
func onTreeInSQL(statement string, omitted int) peer {
	return peer{side.Postgres, func(_ context.Context, s *system) (operation, error) {
		return s.visitTops(func(ctx context.Context, top node) (int, error) {
			result, err := s.pool.Exec(ctx, statement, top.id)
			return omitted + int(result.RowsAffected()), err
		}), nil
	}}
}

func countChildrenInSQL(_ context.Context, s *system) (operation, error) {
	return s.visitTops(func(ctx context.Context, top node) (children int, err error) {
		err = s.pool.QueryRow(ctx, "select count(*) from t where parent = $1", top.id).Scan(&children)
		return 1 + children, err
	}), nil
}
