// Package provision creates and repairs the directories of nodes that are not running:
//
//   - [Initialise] creates all directories of a new cluster (`viewline init`, with or without --for-restore).
//   - [Join] creates the directory of one new replica of a running cluster (`viewline init --join`).
//   - [PlanForce] restarts a group that has lost data on a majority of its replicas (`viewline force`).
//   - [CreateStandalone] creates the single-node store of `viewline start`.
//   - [CreateAssigned] creates a replica that the coordinator has assigned to a running node, whose [Record] lists them.
//
// Every operation is idempotent, and completes an interrupted run. None recreates lost data as empty data: a replica that has
// forgotten its log and its view must not vote again under the same identity. Operations must not run concurrently on one directory.
package provision
