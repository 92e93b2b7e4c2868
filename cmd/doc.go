// Package cmd contains viewline's only command, cmd/viewline. Packages that only the command uses are in
// cmd/viewline/internal.
package cmd
