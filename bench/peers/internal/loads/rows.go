package loads

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/benchload/metadata"
	"github.com/viewline/viewline/txn"
)

// Kind is the operation that the callers repeat.
type Kind string

// The kinds of operation.
const (
	Txn   Kind = "txn" // read and write some keys
	Put   Kind = "put"
	Get   Kind = "get"
	Scan  Kind = "scan"  // YCSB's workload E
	Queue Kind = "queue" // add an item and take one
	// Bounded moves 1 between two accounts unless the first is empty. The store checks that, so the client reads nothing.
	Bounded Kind = "bounded"
	// Metadata is the workload of package metadata. Row.Keys is its number of top directories.
	Metadata Kind = "metadata"
	// KeyEvent and PrefixEvent last from the start of a put until a watch of its key or prefix has the event.
	KeyEvent    Kind = "event-key"
	PrefixEvent Kind = "event-prefix"
	// Lease passes a lease to a waiting holder.
	Lease Kind = "lease"
	// Idle only waits, so that its CPU time is that of a cluster without requests.
	Idle Kind = "idle"
)

func (k Kind) timesEvents() bool { return k == KeyEvent || k == PrefixEvent }

// timesItself reports whether the operation is an alternate.Probe.
func (k Kind) timesItself() bool { return k.timesEvents() || k == Lease }

// Row is a load and its cluster. Row.flags describes most fields. After a change of a row that docs/results has,
// measure it again.
type Row struct {
	Name, Description string

	Kind                  Kind
	Mix                   metadata.Mix
	Callers               int
	Clients               int // that the callers share
	Keys, ValueBytes      int
	Theta                 float64
	Reads, Writes, Spread int
	Sequential            bool
	Append                logKeys
	HTTP                  bool // the operations go through the HTTP gateway
	WatchAll              bool
	IdleWatches           int

	// These configure viewline.
	Shards                       int
	Ranged, HashTags             bool
	Backend, Log                 string
	Leases, TLS, Apart           bool
	Speculative, ConsistentReads bool

	// These configure etcd and PostgreSQL.
	AllMembers  bool
	Connections int

	// Placement has viewline's shard for each key number, so that a peer's transactions get the same keys. It is nil
	// between builds.
	Placement []txn.ShardID
	// Suspends stops each cluster during the other's turns. The heartbeats of many shards would slow those turns.
	Suspends bool

	onlyViewline bool // the row shows nothing about a peer
}

// hot is the Zipf skew of hot keys, as in YCSB.
const hot = 0.99

// Rows returns all loads.
func Rows() []Row {
	const oneShard, twoShards = "read 2 write 2, one shard", "read 2 write 2, two shards"
	rows := []Row{
		{Name: "txn1", Description: oneShard},
		{Name: "txn1-zipf", Description: oneShard + ", Zipf 0.99", Theta: hot},
		{Name: "txn2", Description: twoShards, Shards: 2},
		{Name: "txn2-zipf", Description: twoShards + ", Zipf 0.99", Shards: 2, Theta: hot},
		{
			Name: "transfer", Description: "read 2 write 2 of 10 keys, five on each of two shards",
			Shards: 2, Keys: 10, Ranged: true,
		},
		{
			Name: "bounded", Description: "bounded transfer among 10 accounts, five on each of two shards",
			Kind: Bounded, Shards: 2, Keys: 10, Ranged: true,
		},
		{Name: "put", Description: "put", Kind: Put, Callers: 256},
		{Name: "get", Description: "get", Kind: Get, Callers: 256},
		{Name: "put1", Description: "put", Kind: Put, Callers: 1},
		{Name: "get1", Description: "get", Kind: Get, Callers: 1},
		{Name: "txn1-lone", Description: oneShard, Callers: 1},
		{
			Name: "scan", Description: "YCSB E: 95 % scans of 1 to 100 keys, 5 % inserts, Zipf 0.99",
			Kind: Scan, Shards: 2, Theta: hot, Ranged: true,
		},
		{
			Name: "queue", Description: "queue: each caller adds an item and takes one",
			Kind: Queue, Callers: 32,
		},
		{Name: "http-put", Description: "put over HTTP", Kind: Put, HTTP: true},
		{Name: "http-get", Description: "get over HTTP", Kind: Get, HTTP: true},
		{
			Name: "metadata", Description: "file system metadata, four shards",
			Kind: Metadata, Mix: metadata.All, Shards: 4, Keys: metadata.Directories,
		},
		{
			Name: "metadata-tags", Description: "file system metadata, four shards with hash tags",
			Kind: Metadata, Mix: metadata.All, Shards: 4, Keys: metadata.Directories, HashTags: true,
		},
		{
			Name: "list", Description: "file system metadata, only listings",
			Kind: Metadata, Mix: metadata.List, Shards: 4, Keys: metadata.Directories, onlyViewline: true,
		},
		// Each pair of clusters has new keys, and a hash divides ten keys unevenly.
		{Name: "transfer-hash", Description: "transfer, placed by hash", Shards: 2, Keys: 10, onlyViewline: true},
		{Name: "shards8", Description: "txn2 on 8 shards", Shards: 8, onlyViewline: true},
		{Name: "shards32", Description: "txn2 on 32 shards", Shards: 32, Suspends: true, onlyViewline: true},
		{
			Name: "idle128", Description: "no requests to 128 shards",
			Kind: Idle, Callers: 1, Keys: 100, Shards: 128, Suspends: true, onlyViewline: true,
		},
		{Name: "txn1-raft", Description: "txn1 on Raft", Backend: "raft", onlyViewline: true},
		{Name: "txn2-raft", Description: "txn2 on Raft", Shards: 2, Backend: "raft", onlyViewline: true},
	}
	rows = slices.Concat(rows, concurrencyRows(), watchRows())
	for i := range rows {
		r := &rows[i]
		r.Kind = cmp.Or(r.Kind, Txn)
		r.Backend = cmp.Or(r.Backend, "vr")
		r.Callers = cmp.Or(r.Callers, benchload.Callers)
		r.Keys = cmp.Or(r.Keys, benchload.Keys)
		r.ValueBytes = benchload.ValueBytes
		r.Shards = cmp.Or(r.Shards, 1)
		r.Reads = cmp.Or(r.Reads, 2)
		r.Writes = cmp.Or(r.Writes, 2)
		r.Spread = 2
	}
	return rows
}

// concurrencyRows returns the loads that show what it costs that every run sees one state.
func concurrencyRows() []Row {
	return []Row{
		{Name: "txn1-gets2", Description: "2 gets and a put, one shard", Sequential: true, Reads: 2, Writes: 1},
		{Name: "txn1-gets10", Description: "10 gets and a put, one shard", Sequential: true, Reads: 10, Writes: 1},
		{Name: "txn2-gets2", Description: "txn1-gets2 on two shards", Shards: 2, Sequential: true, Reads: 2, Writes: 1},
		{Name: "txn2-gets10", Description: "txn1-gets10 on two shards", Shards: 2, Sequential: true, Reads: 10, Writes: 1},
		{
			Name: "txn2-zipf-speculative", Description: "read 2 write 2, two shards, Zipf 0.99, speculative",
			Shards: 2, Theta: hot, Speculative: true,
		},
		{
			Name: "transfer-speculative", Description: "read 2 write 2 of 10 keys, two shards, speculative",
			Shards: 2, Keys: 10, Ranged: true, Speculative: true,
		},
	}
}

// watchRows returns the loads with watches.
func watchRows() []Row {
	return []Row{
		{Name: "event-key", Description: "put to event, one key", Kind: KeyEvent, Callers: 1, Keys: 100},
		{
			Name: "event-prefix", Description: "put to event, a prefix on three shards",
			Kind: PrefixEvent, Callers: 1, Keys: 100, Shards: 3,
		},
		{Name: "lease", Description: "release to acquire", Kind: Lease, Callers: 1, Keys: 100, onlyViewline: true},
		{Name: "txn2-watched", Description: "txn2 with a watch of all keys", Shards: 2, WatchAll: true},
		{Name: "txn2-idle-watches", Description: "txn2 with 1,000 idle watches", Shards: 2, IdleWatches: 1000},
	}
}
