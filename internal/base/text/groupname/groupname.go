// Package groupname names a replication group for users. Group 0 is the coordinator, and every other group is a shard.
package groupname

import "fmt"

// Label returns "coordinator" or "shard N".
func Label(group uint32) string {
	if group == 0 {
		return "coordinator"
	}
	return fmt.Sprintf("shard %d", group)
}

// Phrase returns "the coordinator" or "shard N".
func Phrase(group uint32) string {
	if group == 0 {
		return "the coordinator"
	}
	return Label(group)
}

// Argument returns "coordinator" or "N", as a command line names the group.
func Argument(group uint32) string {
	if group == 0 {
		return "coordinator"
	}
	return fmt.Sprint(group)
}
