// Package wire converts between protobuf messages (proto/viewline/v1) and the types of package txn. It fully validates
// incoming messages: limits, sort orders, and references between fields. Start with convert.go and transaction.go.
//
// The hot paths bypass the generated code: encoded.go handles transactions, which the clerk encodes once and each replica
// parses once, and frame_read.go and frame_write.go handle the frames of streams. These fast paths write the same bytes
// as the generated code. They read only canonical input (see Fields) and fall back to the generated code for the rest.
// Fuzz tests compare the two.
//
// A converted value shares byte slices with its source. A value parsed from encoded bytes owns its memory.
//
// The clerk links this package, so it must not import txn/history.
package wire
