package core

const (
	// queueBytesMax bounds the Store requests that wait for the disk. Further ones are dropped, and later retransmitted.
	queueBytesMax = 64 << 20
	// requestBytes is what a queued request counts in addition to its key and value.
	requestBytes = 1 << 10
)

func (m *Member) onQuery(query Message) {
	w := m.synced[query.Write.Key] // rule: QuerySynced
	if query.Kind == QueryTag {
		w = Write{Tag: w.Tag}
	}
	w.Key = "" // the coordinator knows it
	m.send(query.From, Message{Kind: QueryResponse, Request: query.Request, Write: w})
}

func (m *Member) onStore(request Message) {
	w := request.Write
	if !w.Tag.After(m.synced[w.Key].Tag) { // rule: SyncBeforeResponse
		m.send(request.From, Message{Kind: StoreResponse, Request: request.Request})
		return
	}
	if size := len(w.Key) + len(w.Value) + requestBytes; m.queuedBytes+size <= queueBytesMax {
		m.queued, m.queuedBytes = append(m.queued, request), m.queuedBytes+size
	}
}

// NeedsSync reports whether requests are waiting for BeginSync.
func (m *Member) NeedsSync() bool { return len(m.queued) > 0 }

// BeginSync returns the next batch, which has at most one write for each key and may be empty. The driver makes it
// durable, and passes it to EndSync before it begins another.
func (m *Member) BeginSync() (batch []Write) {
	m.syncing, m.queued, m.queuedBytes = m.queued, nil, 0
	index := make(map[string]int, len(m.syncing))
	for _, request := range m.syncing {
		w := request.Write
		highest := m.synced[w.Key].Tag
		at, batched := index[w.Key]
		if batched {
			highest = batch[at].Tag
		}
		switch {
		case !w.Tag.After(highest): // rule: TagsIncrease
		case batched:
			batch[at] = w
		default:
			index[w.Key], batch = len(batch), append(batch, w)
		}
	}
	return batch
}

// EndSync reports that the batch of BeginSync is durable.
func (m *Member) EndSync(batch []Write) {
	for _, w := range batch {
		m.synced[w.Key] = w // rule: KeepTombstones
	}
	for _, request := range m.syncing {
		m.send(request.From, Message{Kind: StoreResponse, Request: request.Request})
	}
	m.syncing = nil
}
