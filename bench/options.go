package bench

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/txn"
)

// Kind is what each operation of a run does.
type Kind string

// The kinds.
const (
	// Transaction reads some keys and writes some of them, in one read-write transaction.
	Transaction Kind = "txn"
	// Put writes one key without reading it.
	Put Kind = "put"
	// Get reads one key in a new snapshot.
	Get Kind = "get"
	// Counter increments a key. By default all callers share one.
	Counter Kind = "counter"
	// Add increments a key with an atomic operation, without reading it. By default all callers share one.
	Add Kind = "add"
	// Transfer moves 1 from one account to another.
	Transfer Kind = "transfer"
	// Append appends an entry to a list.
	Append Kind = "append"
	// Queue adds an item to a queue and takes one.
	Queue Kind = "queue"
	// Retwis is the Twitter-like mix from the TAPIR paper.
	Retwis Kind = "retwis"
	// RunYCSB is the core workload of YCSB that Options.YCSB describes.
	RunYCSB Kind = "ycsb"
)

// Kinds returns the built-in kinds, which need no Options.Workload.
func Kinds() []Kind {
	return []Kind{Transaction, Put, Get, Counter, Transfer, Append, Queue, Retwis, RunYCSB, Add}
}

func (o Options) isBuiltIn() bool { return slices.Contains(Kinds(), o.Kind) }

// retwisKeysMax is the number of keys in the largest Retwis transaction.
const retwisKeysMax = 10

// Upper bounds of Options. Larger values would exhaust memory or make no difference.
const (
	callersMax = 100_000
	clientsMax = 32
	keysMax    = 100_000_000
	thetaMax   = 100
	rateMax    = 1_000_000
	pauseMax   = operationTimeout / 3
	backoffMax = pauseMax / benchmode.BackoffGrowth
)

// ErrOptions matches every error of Options.Validate.
var ErrOptions = errors.New("bench: bad options")

// Options describe one run. The zero value is useful.
type Options struct {
	Kind Kind `json:"kind"`
	// Workload creates the workload of a Kind that is not built in, such as tpcc.New. It receives these options with
	// their defaults, and decides what Keys, ValueBytes and Theta mean. Validate calls it too, so it should be cheap.
	Workload func(Options) (Workload, error) `json:"-"`
	// Warehouses is the number of warehouses for package tpcc.
	Warehouses int `json:"warehouses,omitempty"`
	// Mix selects the transactions of a Workload that has several mixes. Empty means its default.
	Mix string `json:"mix,omitempty"`
	// Reads and Writes are the numbers of keys in one Transaction. It writes the first of the keys that it reads.
	// Default 2 and 2.
	Reads  int `json:"reads"`
	Writes int `json:"writes"`
	// WriteFraction replaces Writes: a Transaction writes each key that it reads with this probability.
	WriteFraction float64 `json:"write_fraction,omitempty"`
	// ReadOnlyFraction is the probability that a Transaction omits all its writes. It still runs in Clerk.Update, and
	// so under the Concurrency mode, unless Staleness is set.
	ReadOnlyFraction float64 `json:"read_only_fraction,omitempty"`
	// Sequential makes Transaction, Transfer and Retwis read one key after another, instead of all in one round.
	Sequential bool `json:"sequential,omitempty"`
	// Bounded makes Transfer use Txn.AddBounded instead of reads. Its values are decimal numbers, whatever ValueBytes.
	Bounded bool `json:"bounded,omitempty"`
	// Think is how long each run of a read-write transaction pauses before it commits. The fraction StallFraction of
	// the runs pauses for Stall longer.
	Think         time.Duration `json:"think_ns,omitempty"`
	Stall         time.Duration `json:"stall_ns,omitempty"`
	StallFraction float64       `json:"stall_fraction,omitempty"`
	// Shards is how many shards one transaction touches (default 1). A Retwis transaction with fewer keys touches one
	// shard for each key.
	Shards int `json:"shards"`
	// OneShard is the fraction of transactions that touch only one shard although Shards is larger.
	OneShard float64 `json:"one_shard,omitempty"`
	// AnyShards replaces Shards: the keys are drawn regardless of their shards, so that their skew is the same in
	// every cluster.
	AnyShards bool `json:"any_shards,omitempty"`
	// HashTags gives every ten keys a common hash tag, as in PREFIX/{0000000}0, and a transaction the keys of one tag on
	// each of its shards. The cluster must use hash tags.
	HashTags bool `json:"hash_tags,omitempty"`
	// Concurrency selects the mechanisms for hot keys; empty means Default. With another mode, ConsistentReads or a
	// backoff, the Target must come from TargetOf or StartCluster.
	Concurrency Concurrency `json:"concurrency,omitempty"`
	// ConsistentReads sets clerk.Options.ConsistentReads.
	ConsistentReads bool `json:"consistent_reads,omitempty"`
	// Backoff is the limit of the random pause before the first retry that does not wait in a queue. The limit doubles
	// with each retry, up to BackoffLimit. 0 selects the default of the mode.
	Backoff time.Duration `json:"backoff_ns,omitempty"`
	// BackoffLimit is where that doubling ends. 0 means 100 times the backoff.
	BackoffLimit time.Duration `json:"backoff_limit_ns,omitempty"`
	// Callers is the number of concurrent operations (default 64), divided among Clerks clerks (default 1).
	Callers int `json:"callers"`
	Clerks  int `json:"clerks"`
	// Clients is the number of processes that call RunClient, each with its own Callers, Clerks and Rate. It is 0 for
	// Run.
	Clients int `json:"clients,omitempty"`
	// Rate is the number of operations started per second, at even intervals (an open loop). Latency is measured from
	// the time an operation was due, even if no caller was free then. 0 means a closed loop.
	Rate float64 `json:"rate,omitempty"`
	// Offered replaces Rate and Callers: this many operations per second start at random times, without waiting for
	// earlier ones. WithDefaults sets Callers to the bound on the operations in flight, beyond which they are dropped.
	Offered float64 `json:"offered,omitempty"`
	// Deadline cancels an operation this long after it was due, and adds Result.Calls. Default: 1 s with Offered, and
	// otherwise none.
	Deadline time.Duration `json:"deadline_ns,omitempty"`
	// Staleness makes read-only operations use Clerk.ViewAgo with this age, and adds Result.Reads. A staleness of 0
	// reads current data, as a baseline. The load starts this long after the keys are written.
	Staleness *time.Duration `json:"staleness_ns,omitempty"`
	// ReadDeadline is the latency above which Result.Reads counts a read as failed (default 1 s). The read is not
	// canceled, so its latency is still measured. It requires Staleness.
	ReadDeadline time.Duration `json:"read_deadline_ns,omitempty"`
	// Theta is the Zipf skew of the keys; 0 is uniform.
	Theta float64 `json:"theta"`
	// Keys is the number of keys (default 100,000; 1 for Counter and Add; ignored for Queue). ValueBytes is the size of each
	// value (default 128).
	Keys       int `json:"keys"`
	ValueBytes int `json:"value_bytes"`
	// YCSB is the workload of RunYCSB, which has records, fields and a distribution instead of Keys, ValueBytes and Theta.
	YCSB *YCSB `json:"ycsb,omitempty"`
	// Prefix starts the run's keys, PREFIX/00000000 and so on, which must not exist yet. They remain until Delete.
	// Default: random.
	Prefix string `json:"prefix,omitempty"`
	// WarmUp is how long the load runs before the measurement, and Duration how long it is measured (default 5 s).
	WarmUp   time.Duration `json:"warm_up,omitempty"`
	Duration time.Duration `json:"duration"`
	// Operations ends the measurement after this many operations, unless Duration ends it first. 0: no limit.
	Operations int `json:"operations,omitempty"`
	// Faults are injected during the measurement, in this order. They need a cluster that was started for the run. The
	// cost per commit is then not measured, because a killed process loses its counters.
	Faults []Fault `json:"faults,omitempty"`
	// MissedBytes, unless 0, measures Result.CatchUp and Result.Recovery after Run has verified its history: a backup of
	// shard 1 is down while this much is written. It needs a Cluster with three replicas or more, and without Together,
	// TLS, Regions, Cuttable and Ranged. The data must fit in the shard's memory, and remains there.
	MissedBytes uint64 `json:"missed_bytes,omitempty"`
	// Seed seeds all random choices.
	Seed uint64 `json:"seed"`
	// RecordMax ends the run early when this many transactions are recorded. A large transaction counts once per ten
	// keys read. By default it is 2^31-1, but 2,000,000 for a YCSB workload with inserts, because the checker remembers
	// every key.
	RecordMax int `json:"record_max"`
	// Progress is called after each second of the measurement, from one goroutine.
	Progress func(Second) `json:"-"`
}

// NewPrefix returns a random prefix that no other run has.
func NewPrefix() string { return fmt.Sprintf("bench/%016x", rand.Uint64()) }

// WithDefaults fills in fields that are zero.
func (o Options) WithDefaults() Options {
	o.Kind = cmp.Or(o.Kind, Transaction)
	if o.Kind == Transaction && o.Reads == 0 && o.Writes == 0 {
		o.Reads = 2
		if o.WriteFraction == 0 {
			o.Writes = 2
		}
	}
	if o.Offered > 0 {
		o.Deadline = cmp.Or(o.Deadline, defaultDeadline)
		o.Callers = o.inFlightMax()
	}
	if (o.Kind == Counter || o.Kind == Add || o.Kind == Queue) && o.Keys == 0 {
		o.Keys = 1
	}
	if o.YCSB != nil {
		o.Keys, o.ValueBytes, o.Theta = o.YCSB.Records, o.YCSB.Fields*o.YCSB.FieldBytes, o.YCSB.theta()
	}
	recordMax := math.MaxInt32
	if o.YCSB != nil && o.YCSB.Insert > 0 {
		recordMax = 2_000_000
	}
	for _, field := range []struct {
		value    *int
		standard int
	}{{&o.Shards, 1}, {&o.Callers, 64}, {&o.Clerks, 1}, {&o.Keys, 100_000}, {&o.ValueBytes, 128}, {&o.RecordMax, recordMax}} {
		if *field.value == 0 {
			*field.value = field.standard
		}
	}
	if o.Staleness != nil && o.ReadDeadline == 0 {
		o.ReadDeadline = DefaultReadDeadline
	}
	o.Duration = cmp.Or(o.Duration, 5*time.Second)
	return o
}

// keysPerOperation returns the largest number of keys in one operation.
func (o Options) keysPerOperation() int {
	switch o.Kind {
	case Transaction:
		return max(o.Reads, o.Writes)
	case Transfer:
		return 2
	case Retwis:
		return retwisKeysMax
	default:
		return 1
	}
}

// Names returns how many keys a run may write, including the preloaded ones: PREFIX/00000000 and so on. It is 0 for
// Queue, whose items have other keys and are all taken by the end of the run. For a Workload, it is Keys.
func (o Options) Names() int {
	if o.Kind == Queue {
		return 0
	}
	o = o.WithDefaults()
	return o.Keys + o.insertKeys()
}

// Validate returns an ErrOptions for the first invalid field, or nil.
func (o Options) Validate() error {
	o = o.WithDefaults()
	keys := o.keysPerOperation()
	switch {
	case o.Workload == nil && !o.isBuiltIn():
		return fmt.Errorf("%w: unknown kind %q; the kinds are %v", ErrOptions, o.Kind, Kinds())
	case (o.Kind == RunYCSB) != (o.YCSB != nil):
		return fmt.Errorf("%w: kind %s requires a YCSB workload, and no other kind accepts one", ErrOptions, RunYCSB)
	case o.Reads < 0 || o.Writes < 0 || keys > txn.KeysMax:
		return fmt.Errorf("%w: %d reads and %d writes, need 0 to %d of each", ErrOptions, o.Reads, o.Writes, txn.KeysMax)
	case o.Shards < 1:
		return fmt.Errorf("%w: a transaction touches at least 1 shard, not %d", ErrOptions, o.Shards)
	case !(o.OneShard >= 0 && o.OneShard <= 1):
		return fmt.Errorf("%w: the fraction of single-shard transactions is %g; it must be from 0 to 1", ErrOptions, o.OneShard)
	case o.OneShard > 0 && o.Shards == 1:
		return fmt.Errorf("%w: a fraction of single-shard transactions requires a spread of 2 or more shards", ErrOptions)
	case o.Shards > keys && o.Kind != Put && o.Kind != Get:
		return fmt.Errorf("%w: an operation of kind %s has too few keys for %d shards: it reads or writes %d", ErrOptions, o.Kind, o.Shards, keys)
	case o.Keys > 0 && keys > 1 && o.Keys < 4*keys:
		return fmt.Errorf("%w: %d keys are too few for %d in a transaction, need %d", ErrOptions, o.Keys, keys, 4*keys)
	case txn.CheckOID(o.oid(0)) != nil:
		return fmt.Errorf("%w: prefix: %w", ErrOptions, txn.CheckOID(o.oid(0)))
	}
	if err := o.validateNumbers(keys); err != nil {
		return err
	}
	if err := cmp.Or(o.validateHashTags(keys), o.validateCombinations()); err != nil {
		return err
	}
	if o.YCSB != nil {
		if err := o.YCSB.validate(); err != nil {
			return err
		}
	}
	if err := o.validateStaleness(); err != nil {
		return err
	}
	if err := o.validateWorkload(); err != nil {
		return err
	}
	return errors.Join(o.Concurrency.validate(), o.validateFaults())
}

// validateNumbers checks the numeric ranges. keys is the number of keys per operation.
func (o Options) validateNumbers(keys int) error {
	rateMin := func(rate float64) float64 {
		if rate == 0 {
			return 0
		}
		return 0.001
	}
	for _, number := range []struct {
		name               string
		value, least, most float64
	}{
		{"callers", float64(o.Callers), 1, callersMax},
		{"clerks", float64(o.Clerks), 1, float64(o.Callers)},
		{"clients", float64(o.Clients), 0, clientsMax},
		{"keys", float64(o.Keys), 1, keysMax},
		{"value bytes", float64(o.ValueBytes), 0, float64(min(txn.ValueBytesMax, txn.TxnBytesMax/2/max(keys, 1)))},
		{"theta", o.Theta, 0, thetaMax},
		{"rate", o.Rate, rateMin(o.Rate), rateMax},
		{"offered load", o.Offered, rateMin(o.Offered), rateMax},
		{"write fraction", o.WriteFraction, 0, 1},
		{"read-only fraction", o.ReadOnlyFraction, 0, 1},
		{"stall fraction", o.StallFraction, 0, 1},
		{"seconds of think time", o.Think.Seconds(), 0, pauseMax.Seconds()},
		{"seconds of a stall", o.Stall.Seconds(), 0, pauseMax.Seconds()},
		{"seconds of the backoff limit", o.BackoffLimit.Seconds(), 0, pauseMax.Seconds()},
		{"seconds of backoff", o.Backoff.Seconds(), 0, max(backoffMax, o.BackoffLimit).Seconds()},
		{"seconds of the deadline", o.Deadline.Seconds(), 0, time.Hour.Seconds()},
		{"seconds of warm-up", o.WarmUp.Seconds(), 0, math.MaxInt32},
		{"seconds of duration", o.Duration.Seconds(), 0, math.MaxInt32},
		{"operations", float64(o.Operations), 0, math.MaxInt},
		{"recorded transactions", float64(o.RecordMax), 1, math.MaxInt32},
	} {
		if !(number.value >= number.least && number.value <= number.most) { // also rejects NaN
			return fmt.Errorf("%w: %s: %s, need %s to %s", ErrOptions, number.name, plain(number.value), plain(number.least), plain(number.most))
		}
	}
	return nil
}

// validateCombinations rejects options that contradict each other, or that the workload would ignore.
func (o Options) validateCombinations() error {
	drawsSeveral := o.Kind == Transaction || o.Kind == Transfer || o.Kind == Retwis
	for _, rule := range []struct {
		broken bool
		text   string
	}{
		{o.WriteFraction > 0 && (o.Kind != Transaction || o.Writes > 0), "a write fraction replaces the writes of kind txn"},
		{
			o.ReadOnlyFraction > 0 && (o.Kind != Transaction || o.Reads == 0),
			"a read-only fraction requires kind txn with 1 or more reads",
		},
		{o.Sequential && !drawsSeveral, "reads in sequence require kind txn, transfer or retwis"},
		{o.Sequential && o.Staleness != nil, "reads in sequence cannot be combined with a staleness"},
		{o.Bounded && o.Kind != Transfer, "bounded adds require kind transfer"},
		{o.Bounded && o.Sequential, "bounded adds cannot be combined with reads in sequence"},
		{o.AnyShards && !drawsSeveral, "keys on any shards require kind txn, transfer or retwis"},
		{o.AnyShards && (o.Shards > 1 || o.HashTags), "keys on any shards cannot be combined with a spread or hash tags"},
		{(o.Stall > 0) != (o.StallFraction > 0), "a stall needs both a length and a fraction of the runs"},
		{o.Think+o.Stall > 0 && (o.Kind == Get || o.Kind == Queue), "kinds get and queue have no think time or stalls"},
		{
			o.BackoffLimit > 0 && o.BackoffLimit < o.EffectiveBackoff(),
			fmt.Sprintf("the backoff limit of %v is below the backoff of %v", o.BackoffLimit, o.EffectiveBackoff()),
		},
		{o.Offered > 0 && o.Rate > 0, "an offered load cannot be combined with a rate"},
		{o.Offered > 0 && o.Operations > 0, "an offered load needs a duration, not a number of operations"},
		{o.Deadline > 0 && o.Kind == Queue, "kind queue supports neither a deadline nor an offered load"},
		{o.Concurrency.UsesLocks() && o.ConsistentReads, "consistent reads cannot be combined with two-phase locking"},
		{o.Concurrency.UsesLocks() && o.Kind == Queue, "kind queue scans, and two-phase locking has no range locks"},
	} {
		if rule.broken {
			return fmt.Errorf("%w: %s", ErrOptions, rule.text)
		}
	}
	return nil
}

// validateHashTags checks that the tags of a transaction have enough keys.
func (o Options) validateHashTags(keys int) error {
	tags := o.Shards
	if o.OneShard > 0 {
		tags = 1
	}
	switch {
	case !o.HashTags || o.Workload != nil:
		return nil
	case o.Kind == Queue || o.Kind == RunYCSB:
		return fmt.Errorf("%w: kind %s does not support hash tags", ErrOptions, o.Kind)
	case o.Keys%keysPerTag != 0:
		return fmt.Errorf("%w: with hash tags, the number of keys must be a multiple of %d, not %d", ErrOptions, keysPerTag, o.Keys)
	case keys > tags*keysPerTag:
		return fmt.Errorf("%w: with hash tags, a transaction has at most %d keys on each shard, %d in all, not %d", ErrOptions, keysPerTag, tags*keysPerTag, keys)
	}
	return nil
}

// plain formats a number without an exponent, unless it is huge.
func plain(n float64) string {
	if math.Abs(n) > 1e15 {
		return fmt.Sprint(n)
	}
	return strconv.FormatFloat(n, 'f', -1, 64)
}

func (o Options) validateFaults() error {
	if len(o.Faults) > 0 && o.Operations > 0 {
		return fmt.Errorf("%w: faults need a run of a fixed duration, not of %d operations", ErrOptions, o.Operations)
	}
	for _, fault := range o.Faults {
		if fault.At >= o.Duration {
			return fmt.Errorf("%w: %v is at %v, but the run lasts only %v", ErrOptions, fault, fault.At, o.Duration)
		}
	}
	return nil
}
