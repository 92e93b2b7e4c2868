// Package internal contains the packages that several parts of viewline share, and that other modules cannot import.
// The largest are server, which runs a node; route, which delivers requests to primaries; plan, which places replicas;
// and operator, which administers groups. A package with only one user is below that user instead.
package internal
