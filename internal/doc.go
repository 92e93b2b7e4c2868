// Package internal contains the packages that several parts of viewline share, and that other modules cannot import.
// Each folder is one layer, as ARCHITECTURE.md lists them. A package with only one user is below that user instead.
package internal
