// Package placement maps keys to slots, by hash or by a Plan, and slots to shards.
//
// Its functions depend only on their arguments and are safe for concurrent use. The coordinator, the shard servers
// and the clients import it, so that all get the same result. It imports no other package of viewline.
package placement
