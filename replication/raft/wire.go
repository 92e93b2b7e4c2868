package raft

import (
	"fmt"
	"slices"
	"strings"

	hraft "github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// wireEntryBytes is the maximum size of an entry in a message, without its data.
const wireEntryBytes = 64

// header returns the sender's identity for a message to hashicorp/raft. The receiver fills it in from the authenticated
// transport, so that no replica can impersonate another.
func header(from peer) hraft.RPCHeader {
	return hraft.RPCHeader{ProtocolVersion: hraft.ProtocolVersionMax, ID: []byte(from.server()), Addr: []byte(from.address())}
}

// encodeAppend encodes an AppendEntries request.
func encodeAppend(a *hraft.AppendEntriesRequest) *pb.RaftMessage {
	m := &pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: a.Term, Index: a.PrevLogEntry, IndexTerm: a.PrevLogTerm, Commit: a.LeaderCommitIndex,
	}
	entries := make([]pb.RaftEntry, len(a.Entries))
	m.Entries = make([]*pb.RaftEntry, len(a.Entries))
	for i, log := range a.Entries {
		entries[i] = pb.RaftEntry{Term: log.Term, Type: uint32(log.Type), Data: log.Data, Extensions: log.Extensions}
		m.Entries[i] = &entries[i]
	}
	return m
}

// limitAppend truncates a request to the entries that fit into bytesMax, but keeps at least one. It works in place,
// because hashicorp/raft reads the request afterwards to see which entries were sent.
func limitAppend(a *hraft.AppendEntriesRequest, bytesMax int) {
	bytes := 0
	for i, entry := range a.Entries {
		bytes += len(entry.Data) + len(entry.Extensions) + wireEntryBytes
		if bytes > bytesMax && i > 0 {
			a.Entries = a.Entries[:i]
			return
		}
	}
}

// isHeartbeat reports whether the library would handle the message outside its main loop.
func isHeartbeat(m *pb.RaftMessage) bool {
	return m.GetKind() == pb.RaftKind_RAFT_KIND_APPEND_ENTRIES && !m.GetAnswer() && m.GetIndex() == 0 && m.GetIndexTerm() == 0 &&
		len(m.GetEntries()) == 0 && m.GetCommit() == 0
}

// decode decodes a message from a replica.
func decode(payload []byte) (*pb.RaftMessage, error) {
	m := new(pb.RaftMessage)
	if err := proto.Unmarshal(payload, m); err != nil {
		return nil, fmt.Errorf("%w: %w", errMalformed, err)
	}
	if m.GetKind() < pb.RaftKind_RAFT_KIND_APPEND_ENTRIES || m.GetKind() > pb.RaftKind_RAFT_KIND_READ {
		return nil, fmt.Errorf("%w: kind %d", errMalformed, m.GetKind())
	}
	return m, nil
}

// command converts a request to its hashicorp/raft type. It rejects messages that would crash the library.
func command(from peer, m *pb.RaftMessage) (any, error) {
	switch m.GetKind() {
	case pb.RaftKind_RAFT_KIND_APPEND_ENTRIES:
		return decodeAppend(from, m)
	case pb.RaftKind_RAFT_KIND_REQUEST_VOTE:
		return &hraft.RequestVoteRequest{
			RPCHeader: header(from), Term: m.GetTerm(), LastLogIndex: m.GetIndex(), LastLogTerm: m.GetIndexTerm(), LeadershipTransfer: m.GetTransfer(),
		}, nil
	case pb.RaftKind_RAFT_KIND_PRE_VOTE:
		return &hraft.RequestPreVoteRequest{
			RPCHeader: header(from), Term: m.GetTerm(), LastLogIndex: m.GetIndex(), LastLogTerm: m.GetIndexTerm(),
		}, nil
	case pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT:
		if _, err := decodeConfiguration(m.GetConfiguration()); err != nil {
			return nil, err
		}
		if m.GetSize() > 1<<62 {
			return nil, fmt.Errorf("%w: a snapshot of %d bytes", errMalformed, m.GetSize())
		}
		return &hraft.InstallSnapshotRequest{
			RPCHeader: header(from), SnapshotVersion: hraft.SnapshotVersionMax, Term: m.GetTerm(), LastLogIndex: m.GetIndex(), LastLogTerm: m.GetIndexTerm(),
			Configuration: m.GetConfiguration(), ConfigurationIndex: m.GetConfigurationIndex(), Size: int64(m.GetSize()),
		}, nil
	default:
		return &hraft.TimeoutNowRequest{RPCHeader: header(from)}, nil
	}
}

func decodeAppend(from peer, m *pb.RaftMessage) (any, error) {
	a := &hraft.AppendEntriesRequest{
		RPCHeader: header(from), Term: m.GetTerm(), PrevLogEntry: m.GetIndex(), PrevLogTerm: m.GetIndexTerm(),
		LeaderCommitIndex: min(m.GetCommit(), m.GetIndex()+uint64(len(m.GetEntries()))),
	}
	if len(m.GetEntries()) > batchEntriesMax {
		return nil, fmt.Errorf("%w: %d entries", errMalformed, len(m.GetEntries()))
	}
	a.Entries = slices.Grow(a.Entries, len(m.GetEntries()))
	for i, entry := range m.GetEntries() {
		log := &hraft.Log{
			Index: m.GetIndex() + 1 + uint64(i), Term: entry.GetTerm(), Type: hraft.LogType(entry.GetType()),
			Data: entry.GetData(), Extensions: entry.GetExtensions(),
		}
		switch {
		case entry.GetTerm() > m.GetTerm() || entry.GetTerm() == 0 || log.Index == 0:
			return nil, fmt.Errorf("%w: entry %d of term %d in term %d", errMalformed, log.Index, entry.GetTerm(), m.GetTerm())
		case entry.GetType() > 255:
			return nil, fmt.Errorf("%w: entry of type %d", errMalformed, entry.GetType())
		}
		switch log.Type {
		case hraft.LogCommand, hraft.LogNoop, hraft.LogBarrier:
		case hraft.LogConfiguration:
			if _, err := decodeConfiguration(log.Data); err != nil {
				return nil, err
			}
		default:
			return nil, fmt.Errorf("%w: entry of type %d", errMalformed, entry.GetType())
		}
		a.Entries = append(a.Entries, log)
	}
	return a, nil
}

// decodeConfiguration wraps hraft.DecodeConfiguration, and returns an error where that would panic.
func decodeConfiguration(data []byte) (configuration hraft.Configuration, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w: configuration: %v", errMalformed, cause)
		}
	}()
	return hraft.DecodeConfiguration(data), nil
}

// encodeResponse encodes hashicorp/raft's response to a request.
func encodeResponse(call *pb.RaftMessage, response any, failure error) *pb.RaftMessage {
	m := &pb.RaftMessage{Kind: call.GetKind(), Answer: true, Call: call.GetCall()}
	if failure != nil {
		m.Error = strings.ToValidUTF8(failure.Error(), "\uFFFD") // it may contain a file name that is not UTF-8
		return m
	}
	switch r := response.(type) {
	case uint64:
		m.Index = r
	case *hraft.AppendEntriesResponse:
		m.Term, m.Index, m.Agree, m.NoRetryBackoff = r.Term, r.LastLog, r.Success, r.NoRetryBackoff
	case *hraft.RequestVoteResponse:
		m.Term, m.Agree = r.Term, r.Granted
	case *hraft.RequestPreVoteResponse:
		m.Term, m.Agree = r.Term, r.Granted
	case *hraft.InstallSnapshotResponse:
		m.Term, m.Agree = r.Term, r.Success
	}
	return m
}
