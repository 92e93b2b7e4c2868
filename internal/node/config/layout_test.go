package config

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
)

const goodLayout = `
directory = "data"
[[coordinator]]
replica = 1
address = "127.0.0.1:7000"
[[shard]]
id = 1
[[shard.replica]]
replica = 1
address = "127.0.0.1:7101"
[[shard.replica]]
replica = 3
address = "127.0.0.1:7103"
`

func writeLayout(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "cluster.toml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func localLayout(t *testing.T) *Layout {
	t.Helper()
	layout, err := LocalLayout(filepath.Join(t.TempDir(), "cluster"), 1, 1, 3)
	require.NoError(t, err)
	return layout
}

func TestReadLayout(t *testing.T) {
	path := writeLayout(t, goodLayout)
	layout, err := ReadLayout(path)
	require.NoError(t, err)
	require.Equal(t, &Layout{
		Directory: filepath.Join(filepath.Dir(path), "data"), Placement: "hash", Backend: "vr", Durability: "sync", Memory: MemoryAuto,
		Coordinator: []Member{{Replica: 1, Address: "127.0.0.1:7000"}},
		Shards:      []ShardLayout{{ID: 1, Replicas: []Member{{Replica: 1, Address: "127.0.0.1:7101"}, {Replica: 3, Address: "127.0.0.1:7103"}}}},
	}, layout)
	require.Len(t, layout.Groups(), 2)
}

func TestReadLayoutRefuses(t *testing.T) {
	shard := "\n[[shard]]\nid = %s\n[[shard.replica]]\nreplica = 1\naddress = \"127.0.0.1:1\"\n"
	for name, text := range map[string]string{
		"nothing":                         "",
		"no TOML":                         "directory =",
		"an unknown key":                  "color = 1\n" + goodLayout,
		"an unknown placement":            "placement = \"random\"\n" + goodLayout,
		"an unknown backend":              "backend = \"paxos\"\n" + goodLayout,
		"an unknown one of a coordinator": "coordinator_backend = \"paxos\"\n" + goodLayout,
		"an unknown one of a shard":       goodLayout + "\n[[shard]]\nid = 2\nbackend = \"paxos\"\n[[shard.replica]]\nreplica = 1\naddress = \"127.0.0.1:2\"\n",
		"an unknown log":                  "log = \"paper\"\n" + goodLayout,
		"an unknown durability":           "durability = \"hope\"\n" + goodLayout,
		"memory in a group of 1":          "durability = \"memory\"\n" + goodLayout,
		"no shard":                        "[[coordinator]]\nreplica = 1\naddress = \"127.0.0.1:7000\"\n",
		"no coordinator":                  "[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"127.0.0.1:1\"\n",
		"a shard without anyone":          goodLayout + "\n[[shard]]\nid = 2\n",
		"shard 0":                         goodLayout + string(replaceFirst(shard, "0")),
		"a shard twice":                   goodLayout + string(replaceFirst(shard, "1")),
		"replica 0":                       goodLayout + "[[shard.replica]]\nreplica = 0\naddress = \"127.0.0.1:9\"\n",
		"a replica twice":                 goodLayout + "[[shard.replica]]\nreplica = 3\naddress = \"127.0.0.1:9\"\n",
		"no port":                         goodLayout + "[[shard.replica]]\nreplica = 4\naddress = \"127.0.0.1\"\n",
		"port 0":                          goodLayout + "[[shard.replica]]\nreplica = 4\naddress = \"127.0.0.1:0\"\n",
		"an address twice in a group":     goodLayout + "[[shard.replica]]\nreplica = 4\naddress = \"127.0.0.1:7103\"\n",
	} {
		t.Run(name, func(t *testing.T) {
			path := writeLayout(t, text)
			_, err := ReadLayout(path)
			require.ErrorIs(t, err, ErrConfig)
			require.ErrorContains(t, err, path)
		})
	}
	_, err := ReadLayout(filepath.Join(t.TempDir(), "none.toml"))
	require.ErrorIs(t, err, ErrConfig)
	require.ErrorIs(t, err, os.ErrNotExist)
}

func replaceFirst(format, id string) []byte {
	return []byte(format[:len("\n[[shard]]\nid = ")] + id + format[len("\n[[shard]]\nid = %s"):])
}

// FuzzReadLayout: every accepted layout describes a cluster that can be set up, and the configuration file of every
// node is accepted too.
func FuzzReadLayout(f *testing.F) {
	f.Add(goodLayout)
	f.Add("backend = \"raft\"\ncoordinator_backend = \"vr\"\n" + goodLayout)
	f.Add(threeShards("placement = \"range\"\nsplits = [\"n\", \"g\"]\n[[pin]]\noid = \"a\"\nshard = 5"))
	f.Fuzz(func(t *testing.T, text string) {
		layout, err := ReadLayout(writeLayout(t, text))
		if err != nil {
			require.ErrorIs(t, err, ErrConfig)
			return
		}
		for _, cfg := range NodeConfigs(layout, "000102030405060708090a0b0c0d0e0f") {
			require.NoError(t, cfg.Validate())
		}
	})
}

func TestLocalLayoutHasFreePorts(t *testing.T) {
	layout, err := LocalLayout(t.TempDir(), 3, 2, 3)
	require.NoError(t, err)
	count := 0
	for _, group := range layout.Groups() {
		for _, member := range group.Members {
			listener, err := net.Listen("tcp", member.Address)
			require.NoError(t, err)
			require.NoError(t, listener.Close())
			count++
		}
	}
	require.Equal(t, 9, count)
}

// closedNetwork has no free port.
type closedNetwork struct{}

func (closedNetwork) Listen(string) (net.Listener, error) { return nil, net.ErrClosed }

func TestLocalLayoutChecksItsSizeBeforeItTakesPorts(t *testing.T) {
	for _, test := range []struct {
		coordinators, shards, replicas int
		want                           string
	}{
		{1, ShardsMax + 1, 1, "1025 shards, need 1 to 1024"},
		{1, 0, 1, "0 shards, need 1 to 1024"},
		{1, 1, ReplicasMax + 1, "each shard has 8 replicas, need 1 to 7"},
		{1, 1, -1, "each shard has -1 replicas, need 1 to 7"},
		{-1, 1, 1, "coordinator has -1 replicas, need 1 to 7"},
	} {
		_, err := LayoutOn(closedNetwork{}, "d", test.coordinators, test.shards, test.replicas)
		require.ErrorIs(t, err, ErrConfig)
		require.ErrorContains(t, err, test.want)
	}
}

// TestFreeAddressesDoNotRepeat: the address of a node that is stopped for a moment is not given to another one.
func TestFreeAddressesDoNotRepeat(t *testing.T) {
	given := map[string]bool{}
	for range 500 {
		address, err := FreeAddress()
		require.NoError(t, err)
		require.False(t, given[address], address)
		given[address] = true
	}
}

// The numbers in this file are those of docs/reference/CONFIGURATION.md and docs/operate/SECURITY.md, as literals.

// layoutOfSize returns a valid layout whose groups share their nodes.
func layoutOfSize(shards, replicas int) *Layout {
	l := &Layout{Placement: PlacementHash, Durability: "sync"}
	for i := range replicas {
		l.Coordinator = append(l.Coordinator, Member{Replica: uint32(i + 1), Address: fmt.Sprintf("node%d:7001", i)})
	}
	for i := range shards {
		l.Shards = append(l.Shards, ShardLayout{ID: uint32(i + 1), Replicas: l.Coordinator})
	}
	return l
}

func TestLayoutLimits(t *testing.T) {
	const second, milli = int(time.Second), int(time.Millisecond)
	for _, c := range []struct {
		name     string
		at, past int
		set      func(l *Layout, n int)
	}{
		{"fewest shards", 1, 0, func(l *Layout, n int) { *l = *layoutOfSize(n, 1) }},
		{"most shards", 1024, 1025, func(l *Layout, n int) { *l = *layoutOfSize(n, 7) }},
		{"most shards by range", 1024, 1025, func(l *Layout, n int) {
			*l = *layoutOfSize(n, 1)
			l.Placement = PlacementRange
			for i := range n - 1 {
				l.Splits = append(l.Splits, fmt.Sprint(i))
			}
		}},
		{"fewest replicas", 1, 0, func(l *Layout, n int) { l.Shards = layoutOfSize(1, n).Shards }},
		{"most replicas", 7, 8, func(l *Layout, n int) { l.Shards = layoutOfSize(1, n).Shards }},
		{"fewest coordinators", 1, 0, func(l *Layout, n int) { l.Coordinator = layoutOfSize(1, n).Coordinator }},
		{"most coordinators", 7, 8, func(l *Layout, n int) { l.Coordinator = layoutOfSize(1, n).Coordinator }},
		{"replicas for async", 3, 2, func(l *Layout, n int) { *l = *layoutOfSize(1, n); l.Durability = "async" }},
		{"replicas for memory", 3, 2, func(l *Layout, n int) { *l = *layoutOfSize(1, n); l.Durability = "memory" }},
		{"address", 255, 256, func(l *Layout, n int) {
			l.Coordinator = []Member{{Replica: 1, Address: strings.Repeat("h", n-len(":7001")) + ":7001"}}
		}},
		{"pins", 1000, 1001, func(l *Layout, n int) {
			for i := range n {
				l.Pins = append(l.Pins, Pin{OID: fmt.Sprint(i), Shard: 1})
			}
		}},
		{"bytes of splits and pins", 256 << 10, 256<<10 + 1, func(l *Layout, n int) {
			*l = *layoutOfSize(2, 1)
			for i := range 63 {
				l.Pins = append(l.Pins, Pin{OID: fmt.Sprintf("%04096d", i), Shard: 1})
			}
			l.Pins = append(l.Pins, Pin{OID: "pin", Shard: 1})
			l.Placement, l.Splits = PlacementRange, []string{strings.Repeat("s", n-63*4096-len("pin"))}
		}},
		{"least memory", 32 << 20, 32<<20 - 1, func(l *Layout, n int) { l.Memory = Size(n) }},
		{"fewest streams", 1, -1, func(l *Layout, n int) { l.SessionsMax = n }}, // 0 is the default
		{"most streams", 1_048_576, 1_048_577, func(l *Layout, n int) { l.SessionsMax = n }},
		{"shortest history", 15 * second, 15*second - 1, func(l *Layout, n int) { l.History = time.Duration(n) }},
		{"longest history", 24 * 3600 * second, 24*3600*second + 1, func(l *Layout, n int) { l.History = time.Duration(n) }},
		{"shortest snapshot", 15 * second, 15*second - 1, func(l *Layout, n int) { l.Timeouts.Snapshot = time.Duration(n) }},
		{"longest snapshot", 3600 * second, 3600*second + 1, func(l *Layout, n int) { l.Timeouts.Snapshot = time.Duration(n) }},
		{"shortest heartbeat", 10 * milli, 10*milli - 1, func(l *Layout, n int) { l.Timeouts.Heartbeat = time.Duration(n) }},
		{"longest view_change", 60 * second, 60*second + 1, func(l *Layout, n int) { l.Timeouts.ViewChange = time.Duration(n) }},
		{"view_change of three heartbeats", 30 * milli, 30*milli - 1, func(l *Layout, n int) {
			l.Timeouts = Timeouts{Heartbeat: 10 * time.Millisecond, ViewChange: time.Duration(n)}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			validate := func(n int) error {
				l := layoutOfSize(1, 1)
				c.set(l, n)
				return l.Validate()
			}
			require.NoError(t, validate(c.at))
			require.ErrorIs(t, validate(c.past), ErrConfig)
		})
	}
}

func TestCheckMembers(t *testing.T) {
	member := func(id replication.ReplicaID, address string) replication.Member {
		return replication.Member{ID: id, Address: address}
	}
	three := []replication.Member{member(5, "h:5"), member(1, "h:1"), member(2, "h:2")}
	eight := make([]replication.Member, 8)
	for i := range eight {
		eight[i] = member(replication.ReplicaID(i+1), "h:"+string(rune('1'+i)))
	}
	for _, c := range []struct {
		name, durability string
		members          []replication.Member
		says             string
	}{
		{"three, in any order", "async", three, ""},
		{"two in sync", "sync", three[:2], ""},
		{"two in memory", "memory", three[:2], "needs 3"},
		{"nobody", "sync", nil, "need 1 to 7"},
		{"too many", "sync", eight, "need 1 to 7"},
		{"no address", "sync", []replication.Member{member(1, "")}, "not host:port"},
		{"one address twice", "sync", []replication.Member{member(1, "h:1"), member(2, "h:1")}, "both have address"},
		{"one id twice", "sync", []replication.Member{member(1, "h:1"), member(1, "h:2")}, "ascend"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := CheckMembers((&NodeConfig{Group: 1, Durability: c.durability}), c.members)
			if c.says == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, ErrConfig)
			require.ErrorContains(t, err, c.says)
		})
	}
}

// TestInvalidTimeouts: a primary that sends too few heartbeats would be replaced again and again.
func TestInvalidTimeouts(t *testing.T) {
	for text, message := range map[string]string{
		`heartbeat = "200ms"`:                      "view_change is 300ms, but a heartbeat of 200ms requires at least 600ms",
		`view_change = "100ms"`:                    "view_change is 100ms, but a heartbeat of 50ms requires at least 150ms",
		`view_change = 500`:                        `view_change is 500ns, need 150ms to 1m0s, with the unit: "500ms"`,
		`heartbeat = "-1s"`:                        "heartbeat is -1s",
		`view_change = "2h"`:                       "view_change is 2h0m0s",
		`view_change = "soon"`:                     "soon",
		`snapshot = "9s"`:                          "snapshot is 9s, need 15s to 1h0m0s",
		`snapshot = "2h"`:                          "snapshot is 2h0m0s",
		"heartbeat = \"20ms\"\nHeartbeat = \"1s\"": "heartbeat is given twice",
	} {
		_, err := ReadLayout(writeLayout(t, goodLayout+"[timeouts]\n"+text+"\n"))
		require.ErrorIs(t, err, ErrConfig, text)
		require.ErrorContains(t, err, message)
	}
}
