// Package cmd contains viewline's only command, cmd/viewline. Packages that only the command uses are in
// cmd/viewline/internal. Package cmd/viewline/benchmain runs its benchmark on an application's workload.
package cmd
