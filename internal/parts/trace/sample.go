package trace

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/viewline/viewline/txn"
)

// The budgets of a subscription, in events per second. They are renewed at each full second of the wall clock, so under load
// all nodes send their messages in one complete burst at the start of the second.
const (
	txnBudget       = 480
	rejectionBudget = 300
	messageBudget   = 360
	progressBudget  = 100
	// EventsPerSecondMax is the limit of a subscription. Changes of view, status and membership do not count.
	EventsPerSecondMax = txnBudget + rejectionBudget + messageBudget + progressBudget + pollsMax*20 // 20 batches a second
)

const (
	levelMax      = 20
	followedSlots = 256
	recentSlots   = 2048
)

// sampler decides which transactions a subscription keeps. It keeps those whose key, a hash of the id, ends with level zero bits.
// A busier node therefore keeps a subset of what a quieter one keeps. Rejected transactions and their causes are kept regardless
// of their key, on a budget of their own.
type sampler struct {
	level   atomic.Uint32
	budgets struct{ txns, rejections, messages, progress budget }
	// followed has the keys of recently rejected transactions and their causes, and recent the requests that were not kept, in
	// case they turn out to matter. Both are direct-mapped caches.
	followed [followedSlots]atomic.Uint64
	recent   *[recentSlots]recentCall
}

// budget counts the events that were asked for in this second.
type budget struct {
	asked atomic.Int64
	limit int64
}

// spend reports whether a budget allows one more event.
func (s *Subscription) spend(b *budget) bool { return s.sink != nil || b.asked.Add(1) <= b.limit }

// refill starts a new second, with a level that fits the load of the last one.
func (s *Subscription) refill() {
	b := &s.budgets
	if b.txns.limit == 0 {
		b.txns.limit, b.rejections.limit, b.messages.limit, b.progress.limit = txnBudget, rejectionBudget, messageBudget, progressBudget
		if s.filter.Txn != "" {
			b.txns.limit = EventsPerSecondMax
		}
	}
	load, level := b.txns.asked.Swap(0)<<s.level.Load(), uint32(0)
	for load>>level > txnBudget*7/8 && level < levelMax && s.filter.Txn == "" {
		level++
	}
	s.level.Store(level)
	b.rejections.asked.Store(0)
	b.messages.asked.Store(0)
	b.progress.asked.Store(0)
}

// mix is the finalizer of SplitMix64.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// keyOf returns the sampling key of a transaction. It must be the same on all nodes.
func keyOf(id txn.TxnID) uint64 {
	return mix(binary.LittleEndian.Uint64(id.Clerk[:8]) ^ mix(binary.LittleEndian.Uint64(id.Clerk[8:])+id.Sequence))
}

// slot returns a key's place in a cache. It uses the bits that sampling does not.
func slot(key, slots uint64) uint64 { return key >> 32 % slots }

// recentSlot returns the place of a replica's request in recent, or one of the following places.
func (s *sampler) recentSlot(p *Probe, key, offset uint64) *recentCall {
	return &s.recent[slot(key+(uint64(p.group)*readsMax+offset)<<32, recentSlots)]
}

// subject is what an event is sampled by.
type subject struct {
	key uint64
	id  txn.TxnID // zero if the event belongs to no known transaction
}

func subjectOf(id txn.TxnID) subject { return subject{keyOf(id), id} }

// selects reports whether the filter and the level select a subject.
func (s *Subscription) selects(of subject) bool {
	if s.filter.Txn != "" {
		return of.id == s.txn
	}
	return of.key&(1<<s.level.Load()-1) == 0
}

func (s *Subscription) follows(of subject) bool {
	return of.id.Home != 0 && s.followed[slot(of.key, followedSlots)].Load() == of.key
}

// keeps decides about one event and charges it to a budget. sample is for Event.Sample.
func (s *Subscription) keeps(of subject) (sample uint32, kept bool) {
	if !s.selects(of) {
		return 0, s.follows(of) && s.spend(&s.budgets.rejections)
	}
	if !s.spend(&s.budgets.txns) {
		s.dropped.Add(1)
		return 0, false
	}
	if level := s.level.Load(); level > 0 && of.key != 0 {
		sample = 1 << level
	}
	return sample, true
}

// keepsAny is keeps for an event about several transactions. It returns the indexes of those that are selected or followed.
func (s *Subscription) keepsAny(count int, id func(int) txn.TxnID) (indexes []int) {
	for i := 0; i < count && len(indexes) < attemptsMax; i++ {
		if of := subjectOf(id(i)); s.selects(of) || s.follows(of) {
			indexes = append(indexes, i)
		}
	}
	if len(indexes) > 0 {
		if _, kept := s.keeps(subjectOf(id(indexes[0]))); kept {
			return indexes
		}
	}
	return nil
}
