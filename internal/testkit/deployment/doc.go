// Package deployment tests the Compose file and the Helm chart in contrib without a container engine. Run the tests
// with `make deployments`.
//
// Helm and Compose render the files. The tests then stand in for the engine, the kubelet, the controllers and DNS: they
// run the rendered arguments, environment, mounts and probes in Linux namespaces.
package deployment
