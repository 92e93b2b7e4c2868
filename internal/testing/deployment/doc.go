// Package deployment runs the manual's procedures on real Docker, Kubernetes and systemd, beside a client that checks
// every commit. Run the tests with `make long ONLY=containers`.
//
// lab.sh starts an engine in namespaces, and runs the test there. The test reads its commands from the manual, and runs
// the procedures in a seeded order, each from the state that the last one has left.
package deployment
