package replicationtest

// End is the former name of Endpoint.
//
// Deprecated: Use Endpoint.
type End = Endpoint

// Asked is the former name of RPCRequest.
//
// Deprecated: Use RPCRequest.
type Asked = RPCRequest

// Answered is the former name of RPCResponse.
//
// Deprecated: Use RPCResponse.
type Answered = RPCResponse

// Reported is the former name of RPCReport.
//
// Deprecated: Use RPCReport.
type Reported = RPCReport
