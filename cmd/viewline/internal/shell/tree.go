package shell

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/viewline/viewline/tree"
)

// treeVerbs starts with the five commands of metaDR's shell, whose output must not change.
func treeVerbs() []verb {
	return []verb{
		{"create PATH VALUE", "create a node", (*session).create},
		{"set PATH VALUE", "replace a node's value", (*session).set},
		{"get PATH", "print a node's value", (*session).get},
		{"list PATH", "print the names of a node's children", (*session).list},
		{"remove PATH", "remove a node without children", (*session).remove},
		{"rename PATH PATH", "move a node with its subtree", (*session).rename},
		{"stat PATH", "print a node's revision, size and number of children", (*session).stat},
		{"watch PATH", "print the changes to a node and its children, until Ctrl-C", (*session).watchNode},
	}
}

// writesNode reports whether a statement changes the tree.
func (st *statement) writesNode() bool {
	return st.mode.tree && slices.Contains([]string{"create", "set", "remove", "rename"}, st.name())
}

// refusalWord returns the output for an operation that the tree refused, and "" for any other result.
func refusalWord(err error) string {
	for _, refusal := range []struct {
		err  error
		word string
	}{
		{tree.ErrMalformed, "MALFORMED KEY"},
		{tree.ErrNoParent, "NO PARENT"},
		{tree.ErrExists, "KEY ALREADY EXISTS"},
		{tree.ErrNotFound, "KEY NOT FOUND"},
		{tree.ErrHasChildren, "HAS CHILDREN"},
		{tree.ErrIntoItself, "INTO OWN SUBTREE"},
		{tree.ErrEphemeral, "EPHEMERAL NODE"},
	} {
		if errors.Is(err, refusal.err) {
			return refusal.word
		}
	}
	return ""
}

// nodes returns the tree, bound to the open transaction if there is one.
func (s *session) nodes() *tree.Writer {
	if s.tx != nil {
		return s.tree.In(s.tx)
	}
	return &s.tree.Writer
}

// confirm prints word if the operation succeeded.
func (s *session) confirm(word string, err error) error {
	if err != nil {
		return err
	}
	return s.print(word)
}

func (s *session) create(ctx context.Context, st *statement) error {
	_, err := s.nodes().Create(ctx, st.arguments[0], []byte(st.arguments[1]))
	return s.confirm("CREATED", err)
}

func (s *session) set(ctx context.Context, st *statement) error {
	_, err := s.nodes().Set(ctx, st.arguments[0], []byte(st.arguments[1]))
	return err
}

func (s *session) remove(ctx context.Context, st *statement) error {
	return s.confirm("REMOVED", s.nodes().Remove(ctx, st.arguments[0]))
}

func (s *session) rename(ctx context.Context, st *statement) error {
	return s.confirm("RENAMED", s.nodes().Rename(ctx, st.arguments[0], st.arguments[1]))
}

func (s *session) get(ctx context.Context, st *statement) error {
	if st.arguments[0] == "/" {
		return fmt.Errorf("%w: the root has no value", tree.ErrMalformed)
	}
	node, err := s.nodes().Get(ctx, st.arguments[0])
	if err != nil {
		return err
	}
	return s.printAs(quoteIfUnprintable(string(node.Value)), jsonNode(node))
}

// jsonNode returns the JSON fields of a node. The value has the same two forms as in `viewline get`.
func jsonNode(node tree.Node) map[string]any {
	fields := map[string]any{"path": node.Path, "revision": node.Revision, "value_base64": append([]byte{}, node.Value...)}
	if utf8.Valid(node.Value) {
		fields["value"] = string(node.Value)
	}
	return fields
}

func (s *session) list(ctx context.Context, st *statement) error {
	for child, err := range s.nodes().List(ctx, st.arguments[0], tree.ListOptions{NamesOnly: true}) {
		if err == nil {
			err = s.printAs(quoteIfUnprintable(child.Name()), map[string]any{"path": child.Path})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *session) stat(ctx context.Context, st *statement) error {
	info, err := s.nodes().Stat(ctx, st.arguments[0])
	if err != nil {
		return err
	}
	text := fmt.Sprintf("revision=%d bytes=%d children=%d", info.Revision, len(info.Value), info.Children)
	fields := map[string]any{"path": info.Path, "revision": info.Revision, "bytes": len(info.Value), "children": info.Children}
	if info.Session != "" {
		text += " session=" + info.Session
		fields["session"] = info.Session
	}
	return s.printAs(text, fields)
}

func (s *session) watchNode(ctx context.Context, st *statement) error {
	for event, err := range s.tree.Watch(ctx, st.arguments[0], tree.WatchOptions{Children: true}) {
		if err != nil {
			return err
		}
		text, fields := fmt.Sprintf("%s %s", event.Kind, quoteIfUnprintable(event.Path)), map[string]any{"path": event.Path}
		if event.Kind != tree.Removed {
			text, fields = fmt.Sprintf("%s %q", text, event.Value), jsonNode(event.Node)
		}
		fields["event"] = event.Kind
		if err := s.printAs(text, fields); err != nil {
			return err
		}
	}
	return nil
}
