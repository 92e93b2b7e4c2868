// Package cancellation has only a test. It cancels every public call that takes a context, at every point, with this
// module's errors as the cause, and checks that the call's error describes only the call itself.
//
// The test finds the calls by reflection on the values of subjects_test.go, and chooses their arguments by type.
// `make long ONLY=all-calls` runs all of it. The full size gives each call one backend, and samples the points of the
// calls that need a new cluster for each. `go test` samples both calls and points.
package cancellation
