package clerk

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// Options configure a Clerk; pass them to [Dial]. Only Coordinators is required. A cluster that is not on loopback also
// needs Identity, or Insecure. With the defaults, every run of a transaction sees one state, and calls take turns at
// hot keys. No option weakens the strict serializability of committed transactions.
type Options struct {
	// Coordinators are the addresses (host:port) of one or more coordinator replicas. One reachable replica is
	// enough. If Identity has only ca.crt and Cluster is zero, the hosts must be those in the nodes' certificates.
	Coordinators []string
	// Cluster is the expected cluster id; zero accepts any cluster.
	Cluster [16]byte
	// Insecure allows plaintext connections to addresses other than loopback.
	Insecure bool
	// Identity is a directory with the PEM files ca.crt, tls.crt and tls.key: the cluster's CAs, and the user's
	// certificate and key as `viewline cert user` creates them. All connections then use TLS and accept only nodes of
	// the cluster. A caller with a Token needs only ca.crt. Changed files are reloaded. If Identity is empty,
	// connections are plaintext.
	Identity string
	// RefusedTimeout is how long Dial retries while every coordinator address refuses connections, as happens while a
	// cluster starts. Zero means until the context ends.
	RefusedTimeout time.Duration
	// Token is a user's token, as `viewline user token` prints it; surrounding line breaks are ignored. It is sent only
	// over TLS, and takes precedence over a certificate.
	Token string
	// DialOptions are added to the options of every gRPC connection.
	DialOptions []grpc.DialOption
	// Logger receives messages for operators. By default they are discarded.
	Logger *slog.Logger
	// SlowUpdate is the duration above which a call of Update is logged at level Info, at most 10 times a minute. The
	// default is 1 s; a negative value disables the log.
	SlowUpdate time.Duration
	// Concurrency selects how calls of Update avoid conflicts. By default they take turns at hot keys, and every run
	// sees one state. Speculative and Optimistic give up that guarantee. Clerks with different values may share a
	// cluster, and committed transactions are strictly serializable with all of them.
	Concurrency Concurrency
	// BackoffMin and BackoffMax bound the backoff before a retry that does not wait in a shard's queue. The backoff is
	// random, below a limit that doubles from BackoffMin to BackoffMax. The defaults are 1 ms and 100 ms.
	BackoffMin, BackoffMax time.Duration
	// BackgroundMax limits, per shard, the commits that have returned but whose decision the shard has not
	// acknowledged. A Commit that involves a shard at its limit waits. If its context ends first, it fails with an
	// ErrOverloaded that names the shard. The default is 4096.
	BackgroundMax int
	// DrainTimeout is how long Close waits for these decisions to be delivered. The shards resolve the rest. The
	// default is 2 s.
	DrainTimeout time.Duration
	// CacheBytes is the size of a read cache that all functions of Update share. The default, 0, disables it. Shards
	// validate cached reads at commit, so a stale value only causes a retry, which reads from the shards. Get,
	// GetLatest and View never use the cache.
	//
	// It helps with keys that are often read and rarely written, such as settings and the upper nodes of trees; others
	// mostly bypass it. It helps most when a function reads keys one after another, or when reads dominate a shard's
	// load. A function with a single read is no faster, because it fetches its timestamp during that read.
	//
	// Cached bytes are shared, so a function that modifies a value that it has read corrupts other transactions.
	CacheBytes int
	// ConsistentReads makes every transaction, and every run of a function of Update, read one committed state that
	// existed after it began. Set it if functions often write nothing. By default, the state of a run of Update that
	// does not commit may be older.
	//
	// A run without writes and conditions is then ordered at that state and not validated. So it is not retried, and
	// its reads are no guard: their keys may have changed by the time that it returns. The same applies if a function
	// without conditions returns an error.
	//
	// Such a run may also exceed the limits on keys, bytes and scans. It then stays at its state, a later write or
	// condition returns the *txn.LimitError, and Hooks report only the reads within the limits. For a run that outlasts
	// the history, see ErrSnapshotTooOld.
	//
	// A transaction that reads and writes needs one more round trip. Hot keys have a lower throughput, because each
	// turn includes a round of replication, and even a reader waits for its turn at a key that its clerk usually
	// writes. CacheBytes has no effect, because only a shard knows whether a cached value is current.
	ConsistentReads bool
	// Hooks are called after each transaction.
	Hooks Hooks

	certificates *certs.Source // loaded from Identity
}

// Concurrency is a kind of concurrency control. The zero value is the default; see Options.Concurrency.
type Concurrency uint8

const (
	// Speculative is faster than the default if transactions use hot keys on several shards, because a run reads the
	// writes of transactions that another shard may still reject. It gives up the guarantee that every run sees one
	// state: a run that will not commit can see a state that never existed, such as half of a transfer.
	//
	// A function must then return an error if an invariant seems broken, and must not rely on one to limit a loop or an
	// allocation. A loop that reads through the Txn does end if it returns the errors of its reads: while a run only
	// repeats reads, the clerk compares them with a snapshot about once a second, and retries the function if one has
	// changed.
	Speculative = Concurrency(callopt.ModeDependencies)
	// Optimistic is plain optimistic concurrency control. Calls do not take turns: after a conflict, a call backs off
	// and runs again, any number of times. As with Speculative, a run that will not commit can see a state that never
	// existed.
	Optimistic = Concurrency(callopt.ModeOCC)
)

// Hooks observe transactions. They are called from the goroutine that runs the transaction and must not block. Each
// may be nil.
type Hooks struct {
	// Committed is called for every update transaction that committed.
	Committed func(Committed)
	// Aborted is called with the verdict of every aborted run, whether or not the function is retried.
	Aborted func(txn.Verdict)
	// Viewed is called after every successful View, ViewAt and ViewAgo, and for each Txn.Snapshot at the end of its transaction.
	// With ConsistentReads, it also reports the reads of each run that does not commit. For Clerk.Snapshot, it is called
	// after each read, possibly on several goroutines at once.
	Viewed func(Viewed)
	// Timed is called at the end of every Update, View, ViewAt and ViewAgo, whatever the result. That includes the
	// methods that use them, such as Put and Get.
	Timed func(Timing)
}

// Committed describes a committed read-write transaction. The slices must not be modified.
type Committed struct {
	Attempt txn.Attempt
	Reads   []Read
	Ranges  []Range // as in Viewed
	// KeyRanges and Keys are as in Viewed.
	KeyRanges []Range
	Keys      []string
	// Conditions all held. Writes are as they were sent, so they include unevaluated atomic operations.
	Conditions []txn.Condition
	Writes     []txn.WriteEntry
	// Began and Answered are the start and end of the run that committed.
	Began, Answered time.Time
}

// Viewed describes a View, ViewAt, ViewAgo or Txn.Snapshot. The slices must not be modified.
type Viewed struct {
	Timestamp txn.Timestamp
	Reads     []Read
	// Ranges are the parts of ranges that were scanned with values. Reads includes the keys found in them.
	Ranges []Range
	// KeyRanges are the parts that were scanned with KeysOnly or ChangedSince, and Keys the keys found in them.
	KeyRanges []Range
	Keys      []string
	// Began is the time of the call, minus the age for ViewAgo. Except for ViewAt, the snapshot contains every commit
	// that was acknowledged before Began.
	Began, Answered time.Time
}

// Read is one read, as the hooks report it.
type Read struct {
	OID string
	// Version is the timestamp of the write that was read. For an absent key it is that of the delete, or 0.
	Version txn.Timestamp
	Value
}

// Validate returns an error for the first invalid option, or nil.
func (o *Options) Validate() error {
	if len(o.Coordinators) == 0 {
		return fmt.Errorf("%w: no coordinator address", ErrOptions)
	}
	for _, address := range o.Coordinators {
		if strings.TrimSpace(address) == "" { // what strings.Split returns for an unset variable
			return fmt.Errorf("%w: a coordinator address is empty; check its source, such as VIEWLINE_COORDINATORS", ErrOptions)
		}
		host, port, err := net.SplitHostPort(strings.TrimSpace(address))
		if err != nil {
			return fmt.Errorf("%w: coordinator %q is not HOST:PORT: %w", ErrOptions, address, err)
		}
		if number, err := net.LookupPort("tcp", port); err != nil || number == 0 || strings.ContainsAny(host, "/ \t") {
			return fmt.Errorf("%w: coordinator %q is not HOST:PORT, with a port from 1 to 65535", ErrOptions, address)
		}
		if !o.Insecure && o.Identity == "" && !isLoopback(host) {
			return fmt.Errorf("%w: coordinator %q is not on loopback and the connection would be plaintext; set Identity, or Insecure to allow it",
				ErrOptions, address)
		}
	}
	if _, _, is := grants.SplitToken(grants.TrimToken(o.Token)); o.Token != "" && !is {
		return fmt.Errorf("%w: Token is malformed: a token starts with vl_ and the user's name", ErrOptions)
	}
	if o.Token != "" && o.Identity == "" && len(o.DialOptions) == 0 {
		return fmt.Errorf("%w: a Token needs TLS: set Identity to a directory with the cluster's ca.crt", ErrOptions)
	}
	if !callopt.Mode(o.Concurrency).IsValid() {
		return fmt.Errorf("%w: unknown Concurrency %d; use Speculative, Optimistic, or 0 for the default",
			ErrOptions, o.Concurrency)
	}
	if o.BackoffMin < 0 || o.BackoffMax < 0 || o.BackoffMax != 0 && o.BackoffMin > o.BackoffMax {
		return fmt.Errorf("%w: BackoffMin %v, BackoffMax %v", ErrOptions, o.BackoffMin, o.BackoffMax)
	}
	if o.BackgroundMax < 0 || o.DrainTimeout < 0 || o.RefusedTimeout < 0 || o.CacheBytes < 0 {
		return fmt.Errorf("%w: BackgroundMax %d, DrainTimeout %v, RefusedTimeout %v, CacheBytes %d",
			ErrOptions, o.BackgroundMax, o.DrainTimeout, o.RefusedTimeout, o.CacheBytes)
	}
	return nil
}

// loadIdentity loads the certificates and adds them to DialOptions.
func (o *Options) loadIdentity() error {
	if o.Identity == "" {
		return nil
	}
	source, err := certs.Open(o.Identity, o.Logger)
	if err != nil {
		return fmt.Errorf("%w: Identity: %w", ErrOptions, err)
	}
	o.certificates = source
	with := source.DialOption(certs.ClientOptions{Cluster: o.Cluster, Anonymous: o.Token != ""})
	o.DialOptions = append([]grpc.DialOption{with}, o.DialOptions...)
	return nil
}

func isLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

// user returns the name of the user whose certificate or token this clerk has, or "".
func (o *Options) user() string {
	if o.Token == "" && o.certificates != nil {
		return o.certificates.Identity().User
	}
	user, _, _ := grants.SplitToken(o.Token)
	return user
}

// dial returns the options of every connection.
func (o *Options) dial() []grpc.DialOption {
	if o.Token == "" {
		return o.DialOptions
	}
	return append(slices.Clone(o.DialOptions), grpc.WithPerRPCCredentials(access.Bearer(o.Token)))
}

func (o *Options) setDefaults() {
	o.Coordinators = slices.Clone(o.Coordinators)
	for i, address := range o.Coordinators {
		o.Coordinators[i] = strings.TrimSpace(address)
	}
	o.Token = grants.TrimToken(o.Token)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.ConsistentReads {
		o.CacheBytes = 0
	}
	o.SlowUpdate = cmp.Or(o.SlowUpdate, time.Second)
	o.BackoffMin = cmp.Or(o.BackoffMin, time.Millisecond)
	o.BackoffMax = cmp.Or(o.BackoffMax, max(100*time.Millisecond, o.BackoffMin))
	o.BackgroundMax = cmp.Or(o.BackgroundMax, 4096)
	o.DrainTimeout = cmp.Or(o.DrainTimeout, 2*time.Second)
}
