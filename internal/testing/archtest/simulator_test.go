package archtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"go/ast"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// replaced lists the interfaces of viewline that the simulator of whole clusters may implement: clock, network, disk and
// randomness, and what they consist of. Everything else in a simulated cluster is the code that ships.
var replaced = []string{
	"internal/base/env.Env", "internal/base/env.Simulator", "internal/base/env.Timer",
	"replication/vr.Transport", "replication/vr.AheadSender", "replication.ChunkReader",
	"replication/vr.Storage", "replication/vr.FileStorage",
	"replication/vr.CheckpointWriter", "replication/vr.CheckpointReceiver", "replication/vr.HeldCheckpoint",
	"internal/parts/route.Connection",                           // that of gRPC
	"internal/node/reconcile.Host", "internal/node/rpc.Formats", // the files of a node and of a replica
}

// passing lists the types of the simulator that stand before the code that ships, as a network does, and pass everything
// on to it.
var passing = []string{"internal/verify/sim/cluster.delayingHandler", "internal/verify/sim/cluster.observedReplica"}

// TestTheSimulatorReplacesNothingElse: no type of the simulator implements another exported interface of viewline.
func TestTheSimulatorReplacesNothingElse(t *testing.T) {
	set := token.NewFileSet()
	exports := exportData(t, "./internal/verify/sim/cluster")
	from := importer.ForCompiler(set, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	interfaces := map[string]*types.Interface{}
	for path := range exports {
		pkg, ours := strings.CutPrefix(path, module)
		if !ours || strings.HasPrefix(pkg, "internal/verify/sim/") {
			continue
		}
		imported, err := from.Import(path)
		require.NoError(t, err)
		eachType(imported, func(name string, named types.Type) {
			if methods, ok := named.Underlying().(*types.Interface); ok && methods.NumMethods() > 0 && ast.IsExported(name) {
				interfaces[pkg+"."+name] = methods
			}
		})
	}
	require.Greater(t, len(interfaces), 20)
	implemented := map[string]bool{}
	for _, pkg := range []string{"internal/verify/sim/cluster", "internal/verify/sim/virtual"} {
		config := types.Config{Importer: from}
		checked, err := config.Check(module+pkg, set, parsePackage(t, set, pkg), nil)
		require.NoError(t, err)
		eachType(checked, func(name string, named types.Type) {
			for of, methods := range interfaces {
				if types.IsInterface(named) || !types.Implements(types.NewPointer(named), methods) {
					continue
				}
				implemented[of] = true
				if slices.Contains(passing, pkg+"."+name) {
					continue
				}
				require.True(t, slices.Contains(replaced, of), "%s.%s is a %s: use the code that ships", pkg, name, of)
			}
		})
	}
	for _, of := range []string{"internal/base/env.Simulator", "replication/vr.Transport", "replication/vr.Storage"} {
		require.True(t, implemented[of], "%s is not found: the test proves nothing", of)
	}
}

// eachType calls a function for every type of a package that is not generic.
func eachType(of *types.Package, each func(name string, named types.Type)) {
	for _, name := range of.Scope().Names() {
		declared, ok := of.Scope().Lookup(name).(*types.TypeName)
		if !ok {
			continue
		}
		if named, ok := declared.Type().(*types.Named); ok && named.TypeParams().Len() == 0 {
			each(name, named)
		}
	}
}

// exportData returns the files with the types of packages and all that they need, by import path.
func exportData(t *testing.T, names ...string) map[string]string {
	command := exec.Command("go", append([]string{"list", "-export", "-deps", "-json=ImportPath,Export"}, names...)...)
	command.Dir = root(t)
	output, err := command.Output()
	require.NoError(t, err)
	files := map[string]string{}
	for decoder := json.NewDecoder(bytes.NewReader(output)); ; {
		var p struct{ ImportPath, Export string }
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			return files
		} else {
			require.NoError(t, err)
		}
		if p.Export != "" {
			files[p.ImportPath] = p.Export
		}
	}
}
