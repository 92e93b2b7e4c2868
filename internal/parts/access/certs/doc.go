// Package certs issues certificates for the nodes and users of a cluster, loads them from identity directories, and implements
// the gRPC credentials of clients and servers. Start reading at [Source].
//
// An identity directory contains ca.crt (the trusted CAs), tls.crt (a certificate) and tls.key (its private key). The files are
// PEM, and are named as in a Kubernetes TLS secret. A client that authenticates with a token needs only ca.crt. The files may
// be replaced at any time; new connections use the new files.
//
// A certificate identifies its owner by URI subject alternative names:
//
//	viewline://CLUSTER/node/HOST:PORT   a node, with a name for each address at which it is reached
//	viewline://CLUSTER/user/NAME        a user
//
// A server verifies client certificates after the TLS handshake, not during it, so that a rejected client gets an error that
// says why.
package certs
