// Package model runs random transactions that combine the features of the store, and checks what the application saw
// against a model of the documented behaviour.
//
// Each call of a transaction function leaves a step, which repeats the call on the model and compares the results.
// Check replays the steps of the committed runs in timestamp order, and checks that this order respects real time.
// Watches, backups and exports are compared with the same replay. So is each ErrBounds and ErrCondition, which must
// have been true at some time during its call (rejection.go). A follower must receive each entry of a stamped log
// once and in order (stamps.go). The reads of every run must hold in one state of the replay, even if the run
// aborts (runs.go).
//
// Rows and tree nodes are modelled as the application sees them. The keys that store them come from the commit requests
// of the clerks (ledger.go), so that copies and watches can be compared key by key.
//
// The caller supplies the cluster and its faults. A Workload needs a cluster of its own: see TestMixedWorkload in
// internal/node/server, and TestModelOfAllFeatures in sim/servers. A Load runs beside other workloads, as in
// `viewline chaos`. A seed does not fix the order of goroutines, so a failure may need several runs to recur. RunAlone
// has one caller, and tolerates no abort.
package model
