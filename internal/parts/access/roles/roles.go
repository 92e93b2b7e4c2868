// Package roles authorizes every gRPC call and every request of a node: it defines the role that a method requires, and
// checks a user's grants against a request. It has no side effects.
package roles

import pb "github.com/viewline/viewline/proto/viewline/v1"

// Role is who may call a method, or send a request.
type Role int

// The roles. A caller whose connection is Unchecked has all of them.
const (
	// Unstated is the role of an unlisted method, which no caller may use.
	Unstated Role = iota
	// Anybody includes a Stranger.
	Anybody
	// Known is every node and every user.
	Known
	// Granted is every node, and a user with grants for all keys of the request.
	Granted
	// FullReader is every node, and a user who may read all keys.
	FullReader
	// Administrator is every node, and a user with the administer grant.
	Administrator
	// OnlyNode is a node, and no user.
	OnlyNode
)

// OfMethod returns who may call a gRPC method of a node, by its full name.
func OfMethod(name string) Role {
	switch name {
	case "/grpc.health.v1.Health/Check", "/grpc.health.v1.Health/List", "/grpc.health.v1.Health/Watch":
		return Anybody
	case "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
		pb.SessionService_Session_FullMethodName, // OfRequest decides about each request
		pb.MapService_WatchMap_FullMethodName, pb.AdminService_NodeStatus_FullMethodName, pb.AdminService_Membership_FullMethodName:
		return Known
	case pb.AdminService_ReportBackup_FullMethodName:
		return FullReader
	case pb.AdminService_TransferPrimary_FullMethodName, pb.AdminService_Reconfigure_FullMethodName, pb.AdminService_RaiseFormat_FullMethodName,
		pb.AdminService_EndRestore_FullMethodName, pb.AdminService_ResetHistory_FullMethodName,
		pb.NodeService_Probe_FullMethodName, pb.NodeService_StopNode_FullMethodName,
		pb.AdminService_UndecidedTxns_FullMethodName, pb.AdminService_HotObjects_FullMethodName,
		pb.AdminService_Trace_FullMethodName: // these three reveal the keys of all users
		return Administrator
	case pb.PeerService_Exchange_FullMethodName, pb.PeerService_FetchCheckpoint_FullMethodName, pb.AdminService_ConfirmFormat_FullMethodName:
		return OnlyNode
	default:
		return Unstated
	}
}

// OfCall returns who may call a gRPC method with a request. A stream has none yet: nil.
func OfCall(name string, request any) Role {
	if status, is := request.(*pb.NodeStatusRequest); is && status.GetStateHash() {
		return Administrator // the node reads its whole state for it
	}
	return OfMethod(name)
}

// Deed describes an administrative method, for the error that other callers get.
func Deed(method string) string {
	switch method {
	case pb.AdminService_TransferPrimary_FullMethodName:
		return "choose the primary of a group"
	case pb.AdminService_Reconfigure_FullMethodName:
		return "change the members of a group"
	case pb.AdminService_RaiseFormat_FullMethodName:
		return "upgrade a group"
	case pb.NodeService_Probe_FullMethodName, pb.NodeService_StopNode_FullMethodName:
		return "manage nodes"
	case pb.AdminService_EndRestore_FullMethodName:
		return "end a restore"
	case pb.AdminService_ResetHistory_FullMethodName:
		return "restore a backup"
	case pb.AdminService_ReportBackup_FullMethodName:
		return "report a backup"
	case pb.AdminService_UndecidedTxns_FullMethodName:
		return "see the transactions of others"
	case pb.AdminService_HotObjects_FullMethodName:
		return "see the conflicts of others"
	case pb.AdminService_Trace_FullMethodName:
		return "trace the cluster"
	case pb.AdminService_NodeStatus_FullMethodName:
		return "compare the state of replicas"
	default:
		return "call " + method
	}
}

// OfRequest returns who may send a request of a stream.
func OfRequest(request *pb.Request) Role {
	switch request.GetBody().(type) {
	case *pb.Request_Read, *pb.Request_Snapshot, *pb.Request_Scan, *pb.Request_Watch, *pb.Request_PrepareTxn, *pb.Request_PrepareNow,
		*pb.Request_CommitOnePhase, *pb.Request_CommitNow, *pb.Request_CommitTxn, *pb.Request_AbortTxn, *pb.Request_Fence, *pb.Request_EndTxn,
		*pb.Request_Reserve, *pb.Request_Lock:
		return Granted
	case *pb.Request_Timestamps, *pb.Request_Bound, *pb.Request_WhoServes, *pb.Request_Settings, *pb.Request_Moves, *pb.Request_Terms:
		return Known
	case *pb.Request_Users, *pb.Request_ChangeUser, *pb.Request_Nodes, *pb.Request_ManageNodes, *pb.Request_ChangeSlots, *pb.Request_JoinTokens,
		*pb.Request_Sample:
		return Administrator
	case *pb.Request_ReportPrimary, *pb.Request_CommonTimestamp, *pb.Request_RecordSettings, *pb.Request_Heartbeat, *pb.Request_Move, *pb.Request_JoinKey:
		return OnlyNode
	default:
		return Unstated
	}
}
