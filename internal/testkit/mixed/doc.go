// Package mixed lets clients use all kinds of transactions on a few objects: scans during inserts and deletes, changes such as Add,
// conditions, sums within bounds, objects that expire, DeleteRange, CompareAndSet, and reads of a while ago and as of an
// earlier snapshot. Watchers follow the objects
// all the time.
//
// It records what the clients and the watchers were told, and checks in the end that the history is strictly serializable, and that
// every watcher was told every change once and in order.
package mixed
