package archtest

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// module is the prefix of every package's import path.
const module = "github.com/viewline/viewline/"

// arrows lists which packages each package may import, among those of viewline. Every package must be listed. Do
// not change this table only to make a build pass: explain a new import between packages in ARCHITECTURE.md,
// "Packages". A name that ends in /... includes all packages below it.
var arrows = map[string][]string{
	"txn":                         {},
	"txn/commit":                  {"txn", "internal/omit"},
	"txn/terminate":               {"txn", "internal/omit"},
	"txn/history":                 {"txn", "internal/omit", "internal/placement"},
	"check":                       {"txn", "internal/spec"},
	"internal/spec":               {"txn"},
	"keys":                        {"txn"},
	"replication":                 {},
	"replication/vr/core":         {"internal/omit"},
	"replication/vr/transfer":     {"replication/vr/core", "internal/omit"},
	"replication/vr":              {"replication", "replication/vr/core", "replication/vr/transfer", "proto/viewline/v1", "internal/env", "internal/telemetry"},
	"replication/vr/force":        {"replication/vr/core", "internal/omit"},
	"replication/vr/storage":      {"replication", "replication/vr", "replication/vr/core", "replication/vr/transfer", "replication/vr/force", "internal/boltfile", "internal/platform"},
	"replication/vr/streams":      {"replication", "replication/transport", "replication/vr", "replication/vr/core"},
	"replication/vr/vrtest":       {"replication", "replication/vr", "replication/vr/core", "replication/vr/storage"},
	"replication/raft":            {"replication", "proto/viewline/v1", "internal/boltfile", "internal/telemetry", "internal/platform"},
	"replication/raft/streams":    {"replication", "replication/transport", "replication/raft"},
	"replication/raft/rafttest":   {"replication", "replication/raft"},
	"replication/replicationtest": {"replication", "replication/sessions", "replication/transport", "internal/signals"},
	"replication/sessions/table":  {"internal/omit"},
	"replication/sessions":        {"replication", "replication/sessions/table"},
	"replication/statehash":       {"replication"},
	"replication/transport":       {"internal/access", "internal/certs", "replication", "proto/viewline/v1", "internal/frame", "internal/telemetry"},
	"proto/viewline/v1":           {},
	"coordinator/state":           {"txn", "internal/access/grants", "internal/placement", "internal/omit"},
	"coordinator": {
		"coordinator/state", "txn", "replication", "internal/access/grants", "proto/viewline/v1", "internal/placement", "internal/wire", "internal/env", "internal/service",
	},
	"shardserver": {
		"txn", "txn/history", "txn/terminate", "replication", "proto/viewline/v1", "internal/route", "internal/placement", "internal/wire",
		"internal/env", "internal/service", "internal/omit",
	},
	"clerk": {
		"txn", "txn/commit", "txn/terminate", "proto/viewline/v1", "internal/access", "internal/access/grants", "internal/certs", "internal/env", "internal/omit", "internal/placement",
		"internal/route", "internal/wire",
	},
	// The decisions about users, and who calls what on a node.
	"internal/access/grants": {"internal/omit", "keys", "txn"},
	"internal/access/roles":  {"internal/access/grants", "internal/keytext", "keys", "internal/wire", "proto/viewline/v1", "txn"},
	"internal/access":        {},
	"internal/certs":         {"internal/access", "internal/access/grants", "internal/platform"},
	"internal/omit":          {},
	"internal/memnet":        {},
	"internal/textfile":      {},
	"internal/testutil":      {},
	"internal/threads":       {"internal/platform"},
	"internal/env":           {},
	"internal/service":       {"internal/env", "replication"},
	"internal/boltfile":      {},
	"internal/platform":      {},
	"internal/placement":     {},
	"internal/frame":         {"internal/env"},
	"internal/telemetry":     {"replication"},
	"internal/keytext":       {"keys", "txn"},
	"internal/script":        {"internal/textfile", "internal/keytext", "txn"},
	"internal/signals":       {},
	"internal/archtest":      {},
	"internal/wire":          {"txn", "proto/viewline/v1", "internal/access/grants", "internal/placement"},
	"internal/route":         {"txn", "internal/certs", "internal/env", "internal/placement", "proto/viewline/v1", "internal/wire"},
	"internal/node": {
		"txn", "replication", "replication/transport", "proto/viewline/v1", "internal/access", "internal/access/grants", "internal/access/roles",
		"internal/certs", "internal/env", "internal/frame", "internal/wire", "internal/platform",
	},
	"internal/metrics":  {"replication", "proto/viewline/v1"},
	"internal/operator": {"proto/viewline/v1"},
	// What keeps backups in an object store is apart, because it needs much else.
	"internal/backup/order":  {"txn", "internal/omit"},
	"internal/backup":        {"clerk", "internal/backup/order", "internal/env", "proto/viewline/v1", "txn", "internal/platform"},
	"internal/backup/bucket": {"internal/backup"},
	// Programs that try a cluster. Fault injection needs no knowledge about clusters.
	"internal/testkit/faultproxy": {},
	"internal/testkit/namespaces": {},
	"internal/testkit/tree":       {"clerk"},
	"internal/testkit/registers":  {"clerk"},
	"internal/testkit/mixed":      {"check", "clerk", "txn"},
	"internal/testkit/bank":       {"clerk", "txn"},
	"internal/demo":               {"clerk", "cluster", "cluster/process", "internal/env", "internal/testkit/bank", "internal/testkit/tree", "txn"},
	"internal/chaos": {
		"clerk", "cluster", "cluster/process", "internal/operator", "proto/viewline/v1", "txn",
		"internal/testkit/bank", "internal/testkit/faultproxy", "internal/testkit/namespaces", "internal/testkit/registers",
		"internal/testkit/mixed",
	},
	// It is built with each release too, and uses only what all of them export.
	"internal/testkit/releases": {
		"check", "clerk", "proto/viewline/v1", "txn",
	},
	"internal/server": {
		"internal/textfile", "txn", "replication", "replication/vr", "replication/vr/force", "replication/vr/storage", "replication/vr/streams", "replication/raft",
		"replication/raft/streams", "replication/transport", "replication/statehash", "coordinator", "shardserver", "proto/viewline/v1",
		"internal/access", "internal/access/grants", "internal/certs", "internal/metrics", "internal/node", "internal/route", "internal/placement", "internal/operator", "internal/wire", "internal/platform",
	},
	"cluster":             {"clerk", "internal/node", "internal/server", "internal/operator"},
	"cluster/clustertest": {"cluster", "clerk", "txn", "proto/viewline/v1", "internal/memnet", "internal/wire"},
	"cluster/process":     {"cluster", "internal/signals", "internal/operator", "internal/server"},
	"sim":                 {},
	"sim/servers":         {},
	"sim/virtual":         {"internal/env"},
	"sim/group":           {"replication/vr/core", "replication/vr/transfer", "replication/vr/force", "internal/omit"},
	"bench/sweep":         {"bench", "cluster", "internal/platform"},
	"bench":               {"txn", "check", "clerk", "cluster", "cluster/process", "internal/operator", "internal/textfile", "internal/testkit/faultproxy", "recipes/queue"},
	"bench/report":        {"bench", "bench/sweep"},
	"bench/backends": {
		"replication", "replication/transport", "replication/raft", "replication/raft/streams", "replication/vr", "replication/vr/storage",
		"replication/vr/streams", "internal/env", "internal/signals", "internal/platform",
	},
	"examples/kvhttp": {
		"replication", "replication/sessions", "replication/transport", "replication/vr", "replication/vr/storage", "replication/vr/streams",
	},
	"examples/visits":          {"clerk", "cluster"},
	"examples/metadata":        {"replication", "replication/sessions"},
	"recipes/lease":            {"clerk", "keys", "txn"},
	"recipes/election":         {"clerk", "recipes/lease"},
	"recipes/counter":          {"clerk", "txn"},
	"recipes/queue":            {"clerk", "keys", "txn"},
	"recipes/internal/example": {"clerk", "cluster"},
	"cmd/viewline": {
		"txn", "keys", "internal/keytext", "clerk", "cluster", "bench", "bench/sweep", "bench/report", "bench/backends", "internal/testkit/bank", "internal/chaos", "internal/demo", "internal/certs", "internal/node", "internal/route",
		"internal/backup", "internal/backup/bucket", "internal/testkit/registers", "internal/script", "internal/server", "internal/operator", "internal/access", "internal/access/grants", "internal/wire", "proto/viewline/v1", "internal/threads", "internal/testkit/tree", "internal/testkit/mixed", "sim/group", "sim/cluster",
	},
	"sim/cluster": {
		"txn", "txn/commit", "txn/history", "check", "clerk", "coordinator", "shardserver", "replication", "replication/vr", "replication/vr/core", "replication/vr/storage",
		"proto/viewline/v1", "internal/env", "internal/node", "internal/omit", "internal/placement", "internal/route", "internal/spec", "internal/wire", "sim/virtual",
	},
}

// pure lists the packages that make decisions and have no side effects.
var pure = []string{
	"txn", "txn/commit", "txn/terminate", "txn/history", "check", "keys", "replication/vr/core", "replication/vr/transfer", "replication/vr/force", "coordinator/state",
	"replication/sessions/table", "internal/access/grants",
	"internal/omit", "internal/placement", "internal/spec",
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
	"hash/maphash":  "it is seeded at random",
	"go.etcd.io":    "effects belong to a driver",
	"google.golang": "effects belong to a driver",
}

func TestArrows(t *testing.T) {
	packages := listPackages(t)
	require.Greater(t, len(packages), 5, "go list found next to nothing: the test would prove nothing")
	for _, p := range packages {
		pkg := strings.TrimPrefix(p.ImportPath, module)
		allowed, known := arrows[pkg]
		require.True(t, known, "package %s is not in the table of arrows", pkg)
		for _, imported := range p.Imports {
			if name, ours := strings.CutPrefix(imported, module); ours {
				require.True(t, slices.Contains(allowed, name), "%s imports %s: no such arrow", pkg, name)
			}
		}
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
	var packages []string
	for _, p := range listPackages(t) {
		if slices.ContainsFunc(p.Imports, func(path string) bool { return strings.HasPrefix(path, "github.com/prometheus/") }) {
			packages = append(packages, strings.TrimPrefix(p.ImportPath, module))
		}
	}
	require.Equal(t, []string{"internal/metrics"}, packages)
}

// TestServersLinkNoPacketFilter: namespaces and packet filters are only for fault injection, never for the
// cluster's nodes or its clients.
func TestServersLinkNoPacketFilter(t *testing.T) {
	for _, pkg := range []string{"internal/server", "cluster", "clerk", "cluster/process", "replication/vr"} {
		for _, p := range goList(t, "-deps", module+pkg) {
			for _, banned := range []string{"github.com/google/nftables", "github.com/vishvananda/", "github.com/mdlayher/", module + "internal/testkit/namespaces"} {
				require.False(t, strings.HasPrefix(p.ImportPath, banned), "%s links %s", pkg, p.ImportPath)
			}
		}
	}
}

// TestOnlyTestsTakeRulesOut: only tests create a Set of disabled rules.
func TestOnlyTestsTakeRulesOut(t *testing.T) {
	for _, file := range sourceFiles(t) {
		if strings.HasPrefix(file.path, "sim/") || strings.HasPrefix(file.path, "internal/omit/") {
			continue
		}
		require.NotContains(t, file.text, "omit.Of(", "%s takes a safety rule out", file.path)
	}
}
