// Package callopt has the options of a clerk's call that only viewline's own packages use: the benchmark, the gateway,
// tables, trees and recipes. Most are context values, so that the clerk's API needs no exported names for them.
package callopt
