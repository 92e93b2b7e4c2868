// Package viewlinev1 contains the generated messages and gRPC services of the wire protocol.
//
// This is an implementation package. Applications use package clerk, or the HTTP gateway.
package viewlinev1
