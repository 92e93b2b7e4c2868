package shell

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/script"
)

// mode selects the verbs. Keys and trees need separate modes, because `get word` is valid for one and malformed for
// the other.
type mode struct {
	tree     bool
	textKeys bool // --key-format text
	// stopsAtRefusal is set in a script that is no test: a write that the tree refuses is then an error.
	stopsAtRefusal bool
}

// verb is a command of the shell.
type verb struct {
	// usage is the name and the parameters. It determines the number of arguments and how they are completed.
	usage   string
	summary string
	run     func(*session, context.Context, *statement) error
}

func (v verb) name() string { return strings.Fields(v.usage)[0] }

func (v verb) parameters() []string { return strings.Fields(v.usage)[1:] }

// accepts reports whether the verb takes this many arguments. Parameters in brackets are optional.
func (v verb) accepts(arguments int) bool {
	most := len(v.parameters())
	return arguments <= most && arguments >= most-strings.Count(v.usage, "[") || strings.HasSuffix(v.usage, "...")
}

// takesKey reports whether the first argument is a key or a prefix of keys.
func (v verb) takesKey() bool {
	return strings.Contains(v.usage, " KEY") || strings.Contains(v.usage, " PREFIX")
}

func (m mode) verbs() []verb {
	if m.tree {
		return append(treeVerbs(), sessionVerbs()...)
	}
	return append(keyVerbs(), sessionVerbs()...)
}

func (m mode) lookup(name string) (verb, bool) {
	verbs := m.verbs()
	if i := slices.IndexFunc(verbs, func(v verb) bool { return strings.EqualFold(v.name(), name) }); i >= 0 {
		return verbs[i], true
	}
	return verb{}, false
}

// describe returns a line of help for each verb.
func describe(verbs []verb) string {
	lines, width := make([]string, len(verbs)), 18
	for _, v := range verbs {
		width = max(width, len(v.usage))
	}
	for i, v := range verbs {
		lines[i] = fmt.Sprintf("  %-*s  %s", width, v.usage, v.summary)
	}
	return strings.Join(lines, "\n")
}

// statement is a parsed line.
type statement struct {
	verb
	mode      mode
	line      script.Line
	arguments []string
	step      script.Step // for the verbs of `viewline txn`
	position  string      // FILE:LINE, in a script
}

// parse returns nil for a line without words.
func (m mode) parse(text string) (*statement, error) {
	fields := strings.Fields(text)
	if len(fields) == 0 || fields[0][0] == '#' {
		return nil, nil
	}
	v, known := m.lookup(fields[0])
	line, err := script.Split(text, m.textKeys && v.takesKey())
	if !known {
		return nil, fmt.Errorf("unknown command %.40q%s%s", fields[0], m.otherModeHint(fields[0]), line.Hint())
	}
	if err != nil {
		return nil, err
	}
	st := &statement{verb: v, mode: m, line: line, arguments: line.Words()[1:]}
	if !v.accepts(len(st.arguments)) {
		return nil, fmt.Errorf("wrong number of arguments (%d); usage: %s%s", len(st.arguments), v.usage, line.Hint())
	}
	if v.takesKey() && v.name() != "watch" {
		if st.step, err = line.Step(); err != nil {
			return nil, err
		}
	}
	return st, nil
}

func (m mode) otherModeHint(name string) string {
	switch _, known := (mode{tree: !m.tree}).lookup(name); {
	case !known:
		return ""
	case m.tree:
		return ": it applies to keys, not to a tree"
	default:
		return ": it needs --tree NAME, or a script named *.tst"
	}
}

// transition returns whether a transaction is open after the statement, or why the statement is not allowed now.
func (st *statement) transition(open bool) (bool, error) {
	switch name := st.name(); {
	case open && (name == "begin" || name == "watch"):
		return open, errors.New(name + " is not allowed in a transaction: commit or abort first")
	case !open && (name == "commit" || name == "abort" || st.step.Verb.IsCondition()):
		return open, errors.New(name + " without begin")
	case name == "begin" || name == "commit" || name == "abort":
		return !open, nil
	default:
		return open, nil
	}
}
