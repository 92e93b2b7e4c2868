package clerk

// linearKeysMax is the length up to which a keyed list is searched linearly.
const linearKeysMax = 8

// keyed maps keys to items, and lists the items in the order of insertion. Most transactions have so few keys that a map
// would be their largest allocation. The zero value is empty.
type keyed[T any] struct {
	items []keyedItem[T]
	index map[string]int // positions in items; nil up to linearKeysMax
}

type keyedItem[T any] struct {
	oid  string
	item T
}

func (k *keyed[T]) len() int { return len(k.items) }

// find returns a key's position in items.
func (k *keyed[T]) find(oid string) (pos int, found bool) {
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

func (k *keyed[T]) has(oid string) bool {
	_, found := k.find(oid)
	return found
}

// get returns a key's item, or the zero value and false.
func (k *keyed[T]) get(oid string) (item T, found bool) {
	pos, found := k.find(oid)
	if found {
		item = k.items[pos].item
	}
	return item, found
}

func (k *keyed[T]) set(oid string, item T) {
	if pos, found := k.find(oid); found {
		k.items[pos].item = item
		return
	}
	k.items = append(k.items, keyedItem[T]{oid: oid, item: item})
	if k.len() <= linearKeysMax {
		return
	}
	if k.index == nil {
		k.index = map[string]int{}
	}
	for pos := len(k.index); pos < k.len(); pos++ {
		k.index[k.items[pos].oid] = pos
	}
}

// all yields the keys and their items.
func (k *keyed[T]) all(yield func(string, T) bool) {
	for i := range k.items {
		if !yield(k.items[i].oid, k.items[i].item) {
			return
		}
	}
}
