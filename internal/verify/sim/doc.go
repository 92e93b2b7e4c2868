// Package sim contains the deterministic simulators, in which one seed determines everything that happens in a run.
// sim/group simulates one Viewstamped Replication group, and sim/cluster a whole cluster on the virtual machines of
// sim/virtual. Only tests and the command line may import these packages.
package sim
