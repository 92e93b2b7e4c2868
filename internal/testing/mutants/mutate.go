package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/testing/rulefile"
)

// edit is one entry of testdata/mutants.txt.
type edit struct {
	line              int
	rule, declaration string // at least one is set
	removed, added    []string
}

// splice replaces the source from start to end, which may be equal.
type splice struct {
	start, end token.Pos
	text       string
}

// mutate adds the package's mutated files to sources.
func (p *sourcePackage) mutate(sources map[string]string) error {
	name := path.Join(p.directory, "testdata/mutants.txt")
	edits, err := parseEdits(p.edits)
	if err != nil {
		return fmt.Errorf("%s:%w", name, err)
	}
	failures := p.checkRules()
	for _, e := range edits {
		apply := p.editStatement
		if e.rule == "" {
			apply = p.editDeclaration
		}
		if err := apply(e); err != nil {
			failures = append(failures, fmt.Errorf("%s:%d: %w", name, e.line, err))
		}
	}
	for _, m := range p.markers {
		if !m.edited {
			failures = append(failures, m.applyDefault())
		}
	}
	for _, file := range p.files {
		if len(file.splices) > 0 {
			sources[file.name], err = file.spliced()
			failures = append(failures, err)
		}
	}
	if p.helpers != "" {
		sources[path.Join(p.directory, "mutants.go")] = p.helpers
	}
	if len(p.rules) > 0 {
		sources[path.Join(p.directory, "mutant_rules.go")] = p.constants()
	}
	return errors.Join(failures...)
}

// constants returns a file that declares the rules, so that the compiler checks their names in the mutants.
func (p *sourcePackage) constants() string {
	var text strings.Builder
	fmt.Fprintf(&text, "package %s\n\n", p.files[0].syntax.Name)
	for _, r := range p.rules {
		fmt.Fprintf(&text, "const %s = %q\n", r.Constant, r.Name)
	}
	return text.String()
}

// checkRules checks that the markers and the rules match.
func (p *sourcePackage) checkRules() (failures []error) {
	for _, m := range p.markers {
		if !slices.ContainsFunc(p.rules, func(r rulefile.Rule) bool { return r.Constant == "Rule"+m.rule }) {
			failures = append(failures, fmt.Errorf("%s: there is no Rule%s", m.file.location(m.statement.Pos()), m.rule))
		}
	}
	for _, r := range p.rules {
		if !slices.ContainsFunc(p.markers, func(m *marker) bool { return "Rule"+m.rule == r.Constant }) {
			failures = append(failures, fmt.Errorf("%s: %s has no marker", p.directory, r.Constant))
		}
	}
	return failures
}

func parseEdits(text string) (edits []edit, err error) {
	header := regexp.MustCompile(`^(?:rule (\w+)(?: in ([\w.]+))?|in ([\w.]+))$`)
	for i, line := range strings.Split(text, "\n") {
		line, last := strings.TrimSpace(line), len(edits)-1
		switch match := header.FindStringSubmatch(line); {
		case line == "" || line[0] == '#':
		case match != nil:
			edits = append(edits, edit{line: i + 1, rule: match[1], declaration: match[2] + match[3]})
		case line[0] == '-' && last >= 0 && edits[last].added == nil:
			edits[last].removed = append(edits[last].removed, strings.Fields(line[1:])...)
		case line[0] == '+' && last >= 0:
			edits[last].added = append(edits[last].added, strings.TrimSpace(line[1:]))
		default:
			return nil, fmt.Errorf("%d: expected a header, then - lines, then + lines, but found %q", i+1, line)
		}
	}
	return edits, nil
}

// matches returns a splice for each occurrence of the removed text in a node.
func (e edit) matches(file *sourceFile, node ast.Node) (splices []splice) {
	words := make([]string, len(e.removed))
	for i, word := range e.removed {
		words[i] = regexp.QuoteMeta(word)
	}
	for _, at := range regexp.MustCompile(strings.Join(words, `\s+`)).FindAllStringIndex(file.source(node), -1) {
		splices = append(splices, splice{node.Pos() + token.Pos(at[0]), node.Pos() + token.Pos(at[1]), strings.Join(e.added, "\n")})
	}
	return splices
}

func (e edit) insertion(at token.Pos) splice {
	return splice{at, at, "\n" + strings.Join(e.added, "\n") + "\n"}
}

func (p *sourcePackage) editStatement(e edit) error {
	var target *marker
	var change splice
	count := 0
	for _, m := range p.markers {
		if m.rule != e.rule || e.declaration != "" && m.file.functionName(m.function) != e.declaration {
			continue
		}
		splices := []splice{e.insertion(m.statement.Pos())}
		if e.removed != nil {
			splices = e.matches(m.file, m.statement)
		}
		if len(splices) == 0 {
			continue
		}
		// Markers are in source order, so a nested statement with the same match replaces the one around it.
		if target == nil || target.file != m.file || change != splices[0] {
			count++
		}
		target, change = m, splices[0]
	}
	if count != 1 {
		return fmt.Errorf("the edit matches %d statements with the marker %s, not one", count, e.rule)
	}
	target.edited, target.file.splices = true, append(target.file.splices, change)
	return nil
}

func (p *sourcePackage) editDeclaration(e edit) error {
	for _, file := range p.files {
		node := file.declaration(e.declaration)
		if node == nil {
			continue
		}
		var splices []splice
		if e.removed != nil {
			splices = e.matches(file, node)
		} else if function, ok := node.(*ast.FuncDecl); ok {
			splices = []splice{e.insertion(function.Body.Lbrace + 1)}
		} else {
			splices = []splice{e.insertion(node.End() - 1)} // the closing brace of a struct
		}
		if len(splices) != 1 {
			return fmt.Errorf("the edit matches %d places in %s, not one", len(splices), e.declaration)
		}
		file.splices = append(file.splices, splices[0])
		return nil
	}
	return fmt.Errorf("the package does not declare %s", e.declaration)
}

// applyDefault forces the condition of the marked statement, or skips a statement that has none.
func (m *marker) applyDefault() error {
	var conditions []ast.Expr
	switch statement := m.statement.(type) {
	case *ast.IfStmt:
		conditions = []ast.Expr{statement.Cond}
	case *ast.ForStmt:
		conditions = []ast.Expr{statement.Cond}
	case *ast.CaseClause:
		conditions = statement.List
	case *ast.ReturnStmt:
		conditions = statement.Results[max(0, len(statement.Results)-1):]
	}
	if m.function == nil || m.function.Recv == nil || m.function.Recv.List[0].Names == nil || slices.Contains(conditions, nil) {
		return fmt.Errorf("%s: the marker %s needs an edit in testdata/mutants.txt", m.file.location(m.statement.Pos()), m.rule)
	}
	omits := fmt.Sprintf("%s.omits(Rule%s)", m.function.Recv.List[0].Names[0].Name, m.rule)
	wrap := func(node ast.Node, before, after string) {
		m.file.splices = append(m.file.splices, splice{node.Pos(), node.Pos(), before}, splice{node.End(), node.End(), after})
	}
	for _, condition := range conditions {
		if m.forceTrue {
			wrap(condition, "(", ") || "+omits)
		} else {
			wrap(condition, "(", ") && !"+omits)
		}
	}
	if len(conditions) == 0 {
		wrap(m.statement, "if !"+omits+" { ", " }")
	}
	return nil
}

// spliced returns the text of the file with all splices applied.
func (f *sourceFile) spliced() (string, error) {
	slices.SortStableFunc(f.splices, func(a, b splice) int { return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.end, b.end)) })
	var text strings.Builder
	copied := 0
	for _, s := range f.splices {
		if f.offset(s.start) < copied {
			return "", fmt.Errorf("%s: two edits overlap", f.location(s.start))
		}
		text.WriteString(f.text[copied:f.offset(s.start)] + s.text)
		copied = f.offset(s.end)
	}
	return text.String() + f.text[copied:], nil
}
