package workset

// linearKeysMax is the length up to which a keyed list is searched linearly.
const linearKeysMax = 8

// Keyed maps keys to items, and lists the items in the order of insertion. Most transactions have so few keys that a
// map would be their largest allocation. The zero value is empty.
type Keyed[T any] struct {
	items []keyedItem[T]
	index map[string]int // positions in items; nil until they exceed linearKeysMax
}

type keyedItem[T any] struct {
	oid  string
	item T
}

// Len returns the number of keys.
func (k *Keyed[T]) Len() int { return len(k.items) }

// find returns a key's position in items.
func (k *Keyed[T]) find(oid string) (pos int, found bool) {
	if k.index != nil {
		pos, found = k.index[oid]
		return pos, found
	}
	for i := range k.items {
		if k.items[i].oid == oid {
			return i, true
		}
	}
	return 0, false
}

// Has reports whether a key has an item.
func (k *Keyed[T]) Has(oid string) bool {
	_, found := k.find(oid)
	return found
}

// Get returns a key's item, or the zero value and false.
func (k *Keyed[T]) Get(oid string) (item T, found bool) {
	pos, found := k.find(oid)
	if found {
		item = k.items[pos].item
	}
	return item, found
}

// Set adds or replaces the item of a key.
func (k *Keyed[T]) Set(oid string, item T) {
	if pos, found := k.find(oid); found {
		k.items[pos].item = item
		return
	}
	k.items = append(k.items, keyedItem[T]{oid: oid, item: item})
	if k.index == nil && k.Len() <= linearKeysMax {
		return
	}
	if k.index == nil {
		k.index = map[string]int{}
	}
	for pos := len(k.index); pos < k.Len(); pos++ {
		k.index[k.items[pos].oid] = pos
	}
}

// All yields the keys and their items.
func (k *Keyed[T]) All(yield func(string, T) bool) {
	for i := range k.items {
		if !yield(k.items[i].oid, k.items[i].item) {
			return
		}
	}
}

// Keys returns a new list of the keys.
func (k *Keyed[T]) Keys() []string {
	oids := make([]string, len(k.items))
	for i := range k.items {
		oids[i] = k.items[i].oid
	}
	return oids
}
