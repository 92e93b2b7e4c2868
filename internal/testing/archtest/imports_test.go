package archtest

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// module is the prefix of every package's import path.
const module = "github.com/viewline/viewline/"

// internalFolders lists the folders of internal from the bottom up. A package in one imports none from a later one.
var internalFolders = []string{"base", "parts", "admin", "node", "verify", "measure", "testing"}

// layers lists all packages from the bottom up, as the diagram in ARCHITECTURE.md does. A package imports only from
// its own layer and the layers below. An entry also covers the packages below it, and the longest entry wins.
var layers = [][]string{
	{"proto", "keys", "txn", "internal/base"},
	{"txn/commit", "txn/history", "txn/terminate", "replication", "coordinator/state", "internal/parts"},
	{"clerk", "coordinator", "shardserver", "manage", "recipes", "table", "tree", "internal/admin"},
	{"cluster", "recipes/internal/example", "internal/node"},
	{
		"bench", "examples", "cluster/clustertest", "replication/replicationtest",
		"internal/verify", "internal/measure", "internal/testing",
	},
	{"cmd", "examples/workload"},
}

// bans lists what the layers would allow but the design does not. They apply to indirect imports too.
var bans = []struct {
	from, to []string
	reason   string
}{
	{[]string{"replication"}, []string{"txn/history", "txn/commit", "txn/terminate", "coordinator"}, "replication is a library of its own"},
	{[]string{"txn", "internal/verify/check", "keys"}, []string{"replication", "proto"}, "transaction logic is independent of replication and the wire format"},
	{[]string{"replication/vr"}, []string{"replication/raft"}, "the backends are independent"},
	{[]string{"replication/raft"}, []string{"replication/vr"}, "the backends are independent"},
	{[]string{"replication/register"}, []string{"replication/vr", "replication/raft"}, "the register needs no consensus"},
	{
		[]string{"shardserver", "coordinator", "internal/parts/service", "internal/node/rpc", "replication/sessions", "replication/transport"},
		[]string{"replication/vr", "replication/raft"},
		"this code runs on any backend",
	},
	{
		[]string{"clerk", "coordinator", "shardserver", "manage", "internal/admin/operator"},
		[]string{"recipes", "table", "tree", "internal/admin/backup"},
		"the services need none of the libraries that are built on them",
	},
	{
		[]string{"txn", "replication/vr/core", "coordinator/state"},
		[]string{"internal/parts/route", "internal/parts/service", "internal/parts/trace"},
		"a state machine needs no driver",
	},
	{[]string{"clerk", "manage"}, []string{"shardserver", "coordinator", "txn/history", "replication"}, "a client links no server code"},
	{[]string{"shardserver", "replication"}, []string{"internal/parts/rows/pebblerows"}, "only a node links Pebble"},
	{[]string{"shardserver"}, []string{"clerk", "coordinator"}, "the services communicate only through requests"},
	{[]string{"coordinator"}, []string{"clerk", "shardserver"}, "the services communicate only through requests"},
	{[]string{"internal/verify/check", "internal/verify/spec"}, []string{"txn/history", "txn/commit", "txn/terminate"}, "the checker is independent of what it checks"},
	{[]string{"recipes/lease", "recipes/election", "recipes/counter", "recipes/queue", "tree"}, []string{"cluster"}, "a recipe needs only the clerk"},
	{[]string{"table"}, []string{"cluster", "manage", "shardserver", "replication"}, "a table needs only the clerk"},
	{[]string{"internal/admin/backup/order", "internal/verify/faultproxy", "internal/verify/namespaces"}, []string{"clerk"}, "it needs no cluster"},
	{
		[]string{"cmd/viewline/internal/cli", "cmd/viewline/internal/kvcmd", "cmd/viewline/internal/admincmd"},
		[]string{"bench", "internal/verify", "internal/measure", "cmd/viewline/internal/chaos", "cmd/viewline/internal/demo"},
		"everyday commands need no benchmark or test tool",
	},
}

// pure lists the packages that make decisions and have no side effects.
var pure = []string{
	"txn", "txn/commit", "txn/terminate", "txn/history", "txn/internal/delivery", "internal/verify/check", "keys",
	"replication/vr/core", "replication/vr/transfer", "replication/vr/force", "coordinator/state",
	"replication/sessions/internal/table", "replication/register/internal/core", "internal/parts/access/grants",
	"internal/parts/lineage", "internal/base/omit", "internal/parts/placement", "internal/parts/rows", "internal/verify/spec", "internal/parts/roster", "internal/parts/plan", "internal/parts/health",
	"internal/parts/contention/locktable", "internal/parts/contention/turns", "internal/parts/lineage/era", "internal/parts/route/gate",
}

// impure lists what a pure package may not import, with the reason for the error message.
var impure = map[string]string{
	"net":           "effects belong to a driver",
	"os":            "effects belong to a driver",
	"time":          "time enters as ticks or numbers",
	"sync":          "a machine belongs to one goroutine",
	"sync/atomic":   "a machine belongs to one goroutine",
	"context":       "waiting belongs to a driver",
	"math/rand":     "randomness enters as a function",
	"math/rand/v2":  "randomness enters as a function",
	"crypto/rand":   "randomness enters as a function",
	"runtime":       "effects belong to a driver",
	"log/slog":      "effects belong to a driver",
	"unsafe":        "not here",
	"maps":          "map order is not deterministic; build a sorted slice",
	"hash/maphash":  "it is seeded at random; txn/internal/hashindex hides the seed, as a Go map does",
	"go.etcd.io":    "effects belong to a driver",
	"google.golang": "effects belong to a driver",
}

// within reports whether a package is the given one or below it.
func within(pkg, parent string) bool { return pkg == parent || strings.HasPrefix(pkg, parent+"/") }

func withinAny(pkg string, parents []string) bool {
	return slices.ContainsFunc(parents, func(parent string) bool { return within(pkg, parent) })
}

func layerOf(t *testing.T, pkg string) (layer int) {
	t.Helper()
	longest := 0
	for i, entries := range layers {
		for _, entry := range entries {
			if within(pkg, entry) && len(entry) > longest {
				layer, longest = i, len(entry)
			}
		}
	}
	require.NotZero(t, longest, "add package %s to a layer", pkg)
	return layer
}

func TestImportsFollowTheLayers(t *testing.T) {
	packages := listPackages(t)
	require.Greater(t, len(packages), 50)
	for _, p := range packages {
		pkg := strings.TrimPrefix(p.ImportPath, module)
		if pkg == "internal" && len(p.Imports) == 0 {
			continue // it has only a comment
		}
		layer := layerOf(t, pkg)
		for _, imported := range p.Imports {
			if name, ours := strings.CutPrefix(imported, module); ours {
				assert.LessOrEqual(t, layerOf(t, name), layer, "%s imports %s from a higher layer", pkg, name)
			}
		}
		for _, ban := range bans {
			for _, dependency := range p.Deps {
				name, ours := strings.CutPrefix(dependency, module)
				assert.False(t, ours && withinAny(pkg, ban.from) && withinAny(name, ban.to), "%s depends on %s: %s", pkg, name, ban.reason)
			}
		}
	}
}

func TestEachFolderOfInternalIsALayer(t *testing.T) {
	folderOf := func(path string) int {
		return slices.IndexFunc(internalFolders, func(name string) bool { return within(path, module+"internal/"+name) })
	}
	for _, p := range listPackages(t) {
		if !strings.HasPrefix(p.ImportPath, module+"internal/") {
			continue
		}
		folder := folderOf(p.ImportPath)
		require.NotEqual(t, -1, folder, "put %s into the folder of its layer", p.ImportPath)
		for _, dependency := range p.Deps {
			assert.LessOrEqual(t, folderOf(dependency), folder, "%s depends on %s", p.ImportPath, dependency)
		}
	}
}

// Only viewline's own imports count, because hashicorp/raft imports package testing.
func TestTheBinaryLinksNothingForTests(t *testing.T) {
	forTests := []string{"testing", "github.com/stretchr", module + "internal/testing"}
	linked := goList(t, "-deps", module+"cmd/viewline")
	require.Greater(t, len(linked), 50)
	for _, p := range linked {
		if !strings.HasPrefix(p.ImportPath, module) {
			continue
		}
		for _, imported := range p.Imports {
			assert.False(t, withinAny(imported, forTests), "the binary links %s through %s", imported, p.ImportPath)
		}
	}
}

// Importing net/http/pprof publishes the profiler on the default mux of the application.
func TestNoPackageLinksTheHTTPProfiler(t *testing.T) {
	for _, p := range listPackages(t) {
		assert.False(t, slices.Contains(p.Deps, "net/http/pprof"), "%s depends on net/http/pprof", p.ImportPath)
	}
}

// Importing expvar publishes the program's arguments on the default mux. Package cluster cannot avoid it.
func TestClerkDoesNotLinkExpvar(t *testing.T) {
	for _, p := range goList(t, "-deps", module+"clerk") {
		require.NotEqual(t, "expvar", p.ImportPath)
	}
}

// A package compiles the methods of every generic type that the fields of its types reach, even private ones. For a
// node's types that takes seconds, and it would be repeated in each package whose tests use a cluster.
func TestUsersOfAClusterCompileNoGenericsOfANode(t *testing.T) {
	for _, p := range goList(t, "-export", "-json=Export", "./cluster", "./cluster/clustertest", "./examples/transfer") {
		archive, err := os.ReadFile(p.Export)
		require.NoError(t, err)
		for _, library := range []string{"github.com/cockroachdb/", "github.com/tidwall/btree"} {
			instances := regexp.MustCompile(regexp.QuoteMeta(library) + `[\w/.%]*\(\*\w+\[go\.shape`)
			assert.False(t, instances.Match(archive),
				"%s compiles generic methods of %s: see server.rowCaches and package opaque", p.ImportPath, library)
		}
	}
}

func TestOnePackageImportsPebble(t *testing.T) {
	isPebble := func(pkg string) bool { return within(pkg, "github.com/cockroachdb") }
	for _, p := range listPackages(t) {
		allowed := p.ImportPath == module+"internal/parts/rows/pebblerows"
		assert.Equal(t, allowed, slices.ContainsFunc(p.Imports, isPebble), p.ImportPath)
	}
}

func TestPurePackagesHaveNoEffects(t *testing.T) {
	seen := 0
	for _, p := range listPackages(t) {
		if !slices.Contains(pure, strings.TrimPrefix(p.ImportPath, module)) {
			continue
		}
		seen++
		for _, imported := range p.Imports {
			if p.ImportPath == module+"keys" && imported == "time" {
				continue // for the type time.Time, as an element of a tuple
			}
			for banned, why := range impure {
				require.False(t, imported == banned || strings.HasPrefix(imported, banned+"/") || strings.HasPrefix(imported, banned+"."),
					"%s imports %s: %s", p.ImportPath, imported, why)
			}
		}
	}
	require.Equal(t, len(pure), seen, "a pure package is missing")
}

// TestClerkLinksGRPCAndProtobufOnly keeps the client library small: it may add only these two modules, and those
// that they need, to a user's program.
func TestClerkLinksGRPCAndProtobufOnly(t *testing.T) {
	allowed := []string{
		"github.com/viewline/viewline", "google.golang.org/grpc", "google.golang.org/protobuf", "google.golang.org/genproto/",
		"golang.org/x/net", "golang.org/x/sys", "golang.org/x/text",
	}
	dependencies := goList(t, "-deps", module+"clerk")
	require.Greater(t, len(dependencies), 50)
	for _, p := range dependencies {
		if p.Standard {
			continue
		}
		require.True(t, slices.ContainsFunc(allowed, func(prefix string) bool {
			return strings.HasPrefix(p.ImportPath, prefix)
		}), "the clerk links %s", p.ImportPath)
	}
}

// TestOnlyMetricsImportsPrometheus: other packages count events; only package metrics exports them.
func TestOnlyMetricsImportsPrometheus(t *testing.T) {
	exportsMetrics := func(path string) bool {
		return within(path, "github.com/prometheus") && path != "github.com/prometheus/procfs"
	}
	var packages []string
	for _, p := range listPackages(t) {
		if slices.ContainsFunc(p.Imports, exportsMetrics) {
			packages = append(packages, strings.TrimPrefix(p.ImportPath, module))
		}
	}
	require.Equal(t, []string{"internal/node/metrics"}, packages)
}

// TestServersLinkNoPacketFilter: namespaces and packet filters are only for fault injection, never for the
// cluster's nodes or its clients.
func TestServersLinkNoPacketFilter(t *testing.T) {
	filters := []string{
		"github.com/google/nftables", "github.com/vishvananda/", "github.com/mdlayher/",
		module + "internal/verify/namespaces",
	}
	for _, p := range goList(t, "./internal/node/server", "./cluster", "./clerk", "./internal/verify/process", "./replication/vr") {
		for _, dependency := range p.Deps {
			for _, banned := range filters {
				require.False(t, strings.HasPrefix(dependency, banned), "%s links %s", p.ImportPath, dependency)
			}
		}
	}
}

// TestOnlyTestsTakeRulesOut: only tests create a Set of disabled rules.
func TestOnlyTestsTakeRulesOut(t *testing.T) {
	for _, file := range sourceFiles(t) {
		if strings.HasPrefix(file.path, "internal/verify/sim/") || strings.HasPrefix(file.path, "internal/base/omit/") {
			continue
		}
		require.NotContains(t, file.text, "omit.Of(", "%s takes a safety rule out", file.path)
	}
}
