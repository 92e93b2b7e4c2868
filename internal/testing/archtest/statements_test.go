package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// In `if s.decode(); spills {`, the call looks conditional, but is not.
func TestOneActionPerLine(t *testing.T) {
	for _, file := range sourceFiles(t) {
		for node := range ast.Preorder(file.syntax) {
			var start ast.Stmt
			var tested ast.Node
			switch statement := node.(type) {
			case *ast.IfStmt:
				start, tested = statement.Init, statement.Cond
			case *ast.SwitchStmt:
				start, tested = statement.Init, statement
			}
			if start != nil && !preparesCondition(start, tested) {
				assert.Fail(t, "give the first statement its own line", file.lines.Position(start.Pos()).String())
			}
		}
	}
}

// preparesCondition reports whether a statement declares variables, or assigns something that the condition reads.
func preparesCondition(start ast.Stmt, condition ast.Node) bool {
	assignment, ok := start.(*ast.AssignStmt)
	if !ok || assignment.Tok != token.ASSIGN {
		return ok && assignment.Tok == token.DEFINE
	}
	for node := range ast.Preorder(condition) {
		read, ok := node.(ast.Expr)
		if !ok || read.Pos() < start.End() {
			continue
		}
		isRead := func(target ast.Expr) bool { return types.ExprString(target) == types.ExprString(read) }
		if slices.ContainsFunc(assignment.Lhs, isRead) {
			return true
		}
	}
	return false
}

// A misspelled name reads as zero, so only package counters reads the counters of a status by name.
func TestCountersAreReadAsFields(t *testing.T) {
	byName := regexp.MustCompile(`[cC]ounters(\(\))?\["[^"]*"\]( = |\+\+|, [\w.]*[cC]ounters\[.*\] = )?`)
	for _, file := range sourceFiles(t) {
		if !strings.Contains(file.text, "ounters") { // much faster than the regular expression
			continue
		}
		for _, match := range byName.FindAllStringSubmatch(file.text, -1) {
			isRead := match[2] == ""
			assert.False(t, isRead && !within(file.path, "replication/replicationtest"), "%s reads %s", file.path, match[0])
		}
	}
}

// An anonymous interface has no documentation, so a wrapper can hide its method unnoticed.
func TestOptionalInterfacesHaveNames(t *testing.T) {
	for _, file := range sourceFiles(t) {
		assert.False(t, strings.Contains(file.text, ".(interface{"), file.path)
	}
}

// These poll on a timer, at which the system under test may be busy too, and their limits depend on the machine's speed.
func TestPollsWaitForRest(t *testing.T) {
	polls := regexp.MustCompile(`(require|assert)\.Eventually\w*\(`)
	for _, file := range goFiles(t, true) {
		for line := range strings.Lines(file.text) {
			if strings.Contains(line, ".Eventually") { // much faster than the regular expression
				assert.NotRegexp(t, polls, line, "%s: use testutil.Eventually or testutil.Within", file.path)
			}
		}
	}
}
