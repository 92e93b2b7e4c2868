package archtest

import (
	"go/ast"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestConnectionsUseNoProxy: gRPC uses the proxy in the environment (HTTPS_PROXY) by default. That proxy is for web
// traffic and cannot reach the nodes, so each file that makes connections must disable it.
func TestConnectionsUseNoProxy(t *testing.T) {
	connecting := 0
	for _, file := range sourceFiles(t) {
		connects, direct := 0, 0
		ast.Inspect(file.syntax, func(node ast.Node) bool {
			selected, ok := node.(*ast.SelectorExpr)
			if from, named := selectorOf(selected, ok); !named || from != "grpc" {
				return true
			}
			switch selected.Sel.Name {
			case "NewClient", "Dial", "DialContext":
				connects++
			case "WithNoProxy":
				direct++
			}
			return true
		})
		connecting += connects
		require.GreaterOrEqual(t, direct, connects, "%s connects without grpc.WithNoProxy", file.path)
	}
	require.Greater(t, connecting, 3)
}

// selectorOf returns the name of the package or variable before the dot.
func selectorOf(selected *ast.SelectorExpr, is bool) (string, bool) {
	if !is {
		return "", false
	}
	from, named := selected.X.(*ast.Ident)
	if !named {
		return "", false
	}
	return from.Name, true
}
