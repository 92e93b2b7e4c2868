package listing

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/tree"
)

const (
	// directoryText is the value of a directory's node. In the top node, the quoted origin follows it.
	directoryText = "directory\n"
	// flatDepth is the depth of the directories whose children are at tree.DepthMax, counting the listing's top node.
	flatDepth = tree.DepthMax - 2
	// writesMax is the number of nodes that one transaction writes.
	writesMax = 200
)

// Mirror is a listing that is stored in a metadata tree, with a node for each entry, below a top node with the
// listing's name. A tree limits names and depth more than a file system does; see nodeName and listNodes.
type Mirror struct {
	clerk    *clerk.Clerk
	tree     *tree.Tree
	treeName string
	top      string // the path of the top node
}

// NewMirror returns the listing with this name in a tree. Neither need exist yet.
func NewMirror(c *clerk.Clerk, treeName, name string) (*Mirror, error) {
	if name == "" || name == "." || name == ".." || strings.Contains(name, "/") {
		return nil, fmt.Errorf("%w: %.120q is not a file name", ErrName, name)
	}
	t, err := tree.New(c, treeName)
	if err != nil {
		return nil, err
	}
	return &Mirror{clerk: c, tree: t, treeName: treeName, top: "/" + nodeName(name)}, nil
}

// With returns the same listing, accessed through another clerk.
func (m *Mirror) With(c *clerk.Clerk) *Mirror {
	t, _ := tree.New(c, m.treeName) // NewMirror has checked the name
	return &Mirror{clerk: c, tree: t, treeName: m.treeName, top: m.top}
}

// nodeName maps file names one-to-one to valid names of nodes. It percent-encodes the bytes that a name cannot have,
// and the percent sign. If the result is too long, its end is replaced by "%%" and the SHA-256 of the file name.
func nodeName(file string) string {
	var name strings.Builder
	for rest := file; rest != ""; {
		r, size := utf8.DecodeRuneInString(rest)
		if r == '%' || r == '/' || unicode.IsControl(r) || r == utf8.RuneError && size == 1 {
			size = 1
			fmt.Fprintf(&name, "%%%02X", rest[0])
		} else {
			name.WriteRune(r)
		}
		rest = rest[size:]
	}
	if name.Len() <= tree.NameBytesMax {
		return name.String()
	}
	suffix := fmt.Sprintf("%%%%%x", sha256.Sum256([]byte(file)))
	return strings.ToValidUTF8(name.String()[:tree.NameBytesMax-len(suffix)], "") + suffix
}

// nodePath returns the path of the node for a path of the source that is no deeper than flatDepth.
func (m *Mirror) nodePath(at string) string {
	result := m.top
	for name := range strings.FieldsFuncSeq(at, func(r rune) bool { return r == '/' }) {
		result += "/" + nodeName(name)
	}
	return result
}

// depth returns the number of names in a path of the source.
func depth(at string) int {
	if at == "" {
		return 0
	}
	return strings.Count(at, "/") + 1
}

// listNodes is list for a Mirror. From flatDepth on it returns all descendants, named by their relative paths.
func (s *Source) listNodes(ctx context.Context, at string) (entries []sourceEntry, skipped int, err error) {
	if entries, skipped, err = s.list(ctx, at); err != nil {
		return nil, 0, err
	}
	for i := range len(entries) {
		if entries[i].kind != Directory {
			continue
		}
		entries[i].text = []byte(directoryText)
		if depth(at) < flatDepth {
			continue
		}
		below, more, err := s.listNodes(ctx, path.Join(at, entries[i].name))
		if err != nil {
			return nil, 0, err
		}
		for _, e := range below {
			e.name = entries[i].name + "/" + e.name
			entries = append(entries, e)
		}
		skipped += more
	}
	return entries, skipped, nil
}

// directoryDiff is how a stored directory differs from that of the source.
type directoryDiff struct {
	missing, changed []sourceEntry
	stored           map[string][]byte // the values of the changed entries, by their name in the source
	extra            []string          // names of nodes
	below            []directoryRef    // the subdirectories that have children of their own
	report           Report
}

// diff compares a directory's entries with the children of its node.
func (m *Mirror) diff(ctx context.Context, r *tree.Reader, directory sourceDirectory) (*directoryDiff, error) {
	nodes := map[string][]byte{}
	for node, err := range r.List(ctx, directory.id, tree.ListOptions{}) {
		if err != nil {
			return nil, err
		}
		nodes[node.Name()] = node.Value
	}
	d := &directoryDiff{stored: map[string][]byte{}, report: countEntries(directory.entries)}
	d.report.Directories, d.report.Skipped = 1, directory.skipped
	for _, e := range directory.entries {
		name := nodeName(e.name)
		if value, exists := nodes[name]; !exists {
			d.missing = append(d.missing, e)
		} else if !bytes.Equal(value, e.text) {
			d.changed, d.stored[e.name] = append(d.changed, e), value
		}
		delete(nodes, name)
		if e.kind == Directory && depth(directory.path) < flatDepth {
			d.below = append(d.below, directoryRef{path: path.Join(directory.path, e.name), id: directory.id + "/" + name})
		} else if e.kind == Directory {
			d.report.Directories++
		}
	}
	d.extra = slices.Sorted(maps.Keys(nodes))
	return d, nil
}

// Load makes the listing equal to the directory: it writes only what differs, and removes what no longer exists. It may
// be interrupted and run again. It changes nothing outside the top node, and returns ErrName if that is a node of
// another kind.
func (m *Mirror) Load(ctx context.Context, source *Source, options LoadOptions) (Report, error) {
	var report Report
	stored, err := m.readTop(ctx, &m.tree.Reader)
	if errors.Is(err, ErrNoTree) || err == nil && options.Origin != "" && options.Origin != stored {
		report.Transactions++
		err = m.clerk.Update(ctx, func(tx *clerk.Txn) error {
			if _, err := m.readTop(ctx, &m.tree.In(tx).Reader); err != nil && !errors.Is(err, ErrNoTree) {
				return err
			}
			return put(ctx, m.tree.In(tx), m.top, fmt.Appendf(nil, "%s%q\n", directoryText, options.Origin))
		})
	}
	if err != nil {
		return Report{}, err
	}
	return m.runLoader(ctx, source, report, options)
}

// Origin returns the stored LoadOptions.Origin, or "" if there is none.
func (m *Mirror) Origin(ctx context.Context) (string, error) {
	origin, err := m.readTop(ctx, &m.tree.Reader)
	if errors.Is(err, ErrNoTree) {
		return "", nil
	}
	return origin, err
}

// readTop checks that the top node is that of a listing, and returns its origin.
func (m *Mirror) readTop(ctx context.Context, r *tree.Reader) (string, error) {
	node, err := r.Get(ctx, m.top)
	if errors.Is(err, tree.ErrNotFound) {
		err = fmt.Errorf("%w: %q in the tree %q", ErrNoTree, m.top, m.treeName)
	}
	if err != nil {
		return "", err
	}
	quoted, ok := strings.CutPrefix(strings.TrimSuffix(string(node.Value), "\n"), directoryText)
	origin, err := strconv.Unquote(quoted)
	if !ok || err != nil {
		return "", fmt.Errorf("%w: the node %q in the tree %q is not a listing", ErrName, m.top, m.treeName)
	}
	return origin, nil
}

// put creates or sets a node.
func put(ctx context.Context, w *tree.Writer, at string, value []byte) error {
	_, err := w.Create(ctx, at, value)
	if errors.Is(err, tree.ErrExists) {
		_, err = w.Set(ctx, at, value)
	}
	return err
}

// storeDirectory updates the children of one directory's node, and returns its subdirectories.
func (m *Mirror) storeDirectory(ctx context.Context, source *Source, at directoryRef) ([]directoryRef, Report, error) {
	entries, skipped, err := source.listNodes(ctx, at.path)
	if err != nil {
		return nil, Report{}, err
	}
	d, err := m.diff(ctx, &m.tree.Reader, sourceDirectory{directoryRef: at, entries: entries, skipped: skipped})
	if err != nil {
		return nil, Report{}, err
	}
	d.report.Removed = len(d.extra)
	for _, e := range d.changed {
		if string(d.stored[e.name]) == directoryText { // its children must go too
			d.extra = append(d.extra, nodeName(e.name))
		}
	}
	for _, name := range d.extra {
		if err := m.tree.RemoveAll(ctx, at.id+"/"+name); err != nil {
			return nil, Report{}, err
		}
		d.report.Transactions++
	}
	for batch := range slices.Chunk(append(d.missing, d.changed...), writesMax) {
		names := make([]string, len(batch))
		for i, e := range batch {
			names[i] = nodeName(e.name)
		}
		err := m.clerk.Update(ctx, func(tx *clerk.Txn) error {
			w := m.tree.In(tx)
			if err := w.Prefetch(ctx, at.id, names...); err != nil {
				return err
			}
			for i, e := range batch {
				if err := put(ctx, w, at.id+"/"+names[i], e.text); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, Report{}, err
		}
		d.report.Transactions++
	}
	return d.below, d.report, nil
}

// Verify compares a whole tree with the stored one. If they differ, the error is a *DifferenceError, which matches
// ErrDiffers and has the first differences. It does not look for nodes below those of files and links.
//
// It reads everything from one snapshot, as long as the shards keep that, often only two minutes. If it takes
// longer, it continues with a newer one; Report.Snapshots is their number. So a tree that is not changed meanwhile
// is compared as a whole. If it is changed, each directory is compared with its files at one moment, but different
// directories may be compared at different moments. Entries that were moved or stored in between can then be
// reported as differences, or missed.
func (m *Mirror) Verify(ctx context.Context, source *Source, options VerifyOptions) (Report, error) {
	v := &verification{list: source.listNodes, compare: m.compare, progress: options.Progress}
	v.root = func(ctx context.Context, s *clerk.Snapshot) (string, error) {
		_, err := m.readTop(ctx, m.tree.At(s))
		return m.top, err
	}
	return v.run(ctx, m.clerk)
}

func (m *Mirror) compare(ctx context.Context, s *clerk.Snapshot, directories []sourceDirectory) (*comparison, error) {
	c := &comparison{}
	for _, directory := range directories {
		d, err := m.diff(ctx, m.tree.At(s), directory)
		if errors.Is(err, tree.ErrNotFound) { // it was removed since an earlier snapshot
			c.differ("directory %q is not stored", directory.path)
			continue
		} else if err != nil {
			return nil, err
		}
		absent := map[string]bool{}
		for _, e := range d.missing {
			absent[path.Join(directory.path, e.name)] = true
			c.differ("%q is not stored", path.Join(directory.path, e.name))
		}
		for _, e := range d.changed {
			absent[path.Join(directory.path, e.name)] = true
			c.differ("%q is stored as %.120q but is %.120q", path.Join(directory.path, e.name), shown(d.stored[e.name]), shown(e.text))
		}
		for _, name := range d.extra {
			c.differ("%q is stored but does not exist", path.Join(directory.path, name))
		}
		c.below = append(c.below, slices.DeleteFunc(d.below, func(below directoryRef) bool { return absent[below.path] })...)
		c.report.add(d.report)
	}
	return c, nil
}

// Move renames a directory, as planned by Source.PlanMoves.
func (m *Mirror) Move(ctx context.Context, from, to string) error {
	return m.tree.Rename(ctx, m.nodePath(from), m.nodePath(to))
}
