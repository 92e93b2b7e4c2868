// Package proto contains the definition of viewline's wire protocol, in viewline/v1. After you edit a .proto file, run
// `make generate` and commit the result.
//
// This is an implementation package. Applications use package clerk, or the HTTP gateway.
package proto
