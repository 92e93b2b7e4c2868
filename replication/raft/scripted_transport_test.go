package raft

import (
	"context"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// scriptedTransport is the Transport of replica 2 of three. The test plays the other two.
type scriptedTransport struct {
	t       *testing.T
	deliver func(from replication.ReplicaID, payload []byte)
	answers chan *pb.RaftMessage
	reads   chan *pb.RaftMessage // read index requests
	calls   uint64
	state   []byte // of the snapshot that is fetched next
}

func newScriptedTransport(t *testing.T) *scriptedTransport {
	return &scriptedTransport{t: t, answers: make(chan *pb.RaftMessage, 1000), reads: make(chan *pb.RaftMessage, 1000)}
}

func (s *scriptedTransport) Send(_ replication.ReplicaID, payload []byte) {
	switch m, err := decode(payload); {
	case err != nil:
	case m.GetAnswer():
		s.answers <- m
	case m.GetKind() == pb.RaftKind_RAFT_KIND_READ:
		s.reads <- m
	}
}

func (s *scriptedTransport) Reach(map[replication.ReplicaID]string) {}

func (s *scriptedTransport) Receive(deliver func(replication.ReplicaID, []byte)) { s.deliver = deliver }

func (s *scriptedTransport) ServeCheckpoints(OpenFunc) {}

func (s *scriptedTransport) FetchCheckpoint(context.Context, replication.ReplicaID, replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	return nil, &singleChunk{data: s.state}, nil
}

// singleChunk is a snapshot in one chunk.
type singleChunk struct{ data []byte }

func (c *singleChunk) Next() (replication.Chunk, error) {
	if c.data == nil {
		return replication.Chunk{}, io.EOF
	}
	data := c.data
	c.data = nil
	return replication.Chunk{Checksum: chunkChecksum(0, data), Data: data}, nil
}

func (c *singleChunk) Close() error { return nil }

// ask sends a request from replica 1.
func (s *scriptedTransport) ask(m *pb.RaftMessage) {
	s.t.Helper()
	s.calls++
	m.Call = s.calls
	payload, err := proto.Marshal(m)
	require.NoError(s.t, err)
	s.deliver(1, payload)
}

// call sends a request from replica 1, and returns the response.
func (s *scriptedTransport) call(m *pb.RaftMessage) *pb.RaftMessage {
	s.t.Helper()
	s.ask(m)
	for {
		select {
		case answer := <-s.answers:
			if answer.GetCall() == m.GetCall() {
				require.Empty(s.t, answer.GetError())
				return answer
			}
		case <-time.After(waitTimeout):
			require.FailNow(s.t, "no answer")
		}
	}
}

// install has replica 1 send a snapshot, as the leader of term 3.
func (s *scriptedTransport) install(index, term uint64, notes ...string) *pb.RaftMessage {
	s.t.Helper()
	return s.call(s.snapshot(index, term, notes...))
}

// snapshot prepares a snapshot for fetching, and returns the message that offers it.
func (s *scriptedTransport) snapshot(index, term uint64, notes ...string) *pb.RaftMessage {
	s.state = stateOf(notes...)
	return &pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT, Term: 3, Index: index, IndexTerm: term, Size: uint64(len(s.state)),
		Configuration: hraft.EncodeConfiguration(bootstrap(three())), ConfigurationIndex: 1,
	}
}

// extend has replica 1 send entries of term 3, as its leader.
func (s *scriptedTransport) extend(index, term, commit uint64, notes ...string) *pb.RaftMessage {
	s.t.Helper()
	m := &pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: 3, Index: index, IndexTerm: term, Commit: commit}
	for _, note := range notes {
		m.Entries = append(m.Entries, &pb.RaftEntry{Term: 3, Data: []byte(note), Extensions: extension(3)})
	}
	return s.call(m)
}

// stateOf returns a snapshot's state with the group's initial membership.
func stateOf(notes ...string) []byte {
	members := firstMembership(three()).encode()
	state := append(binary.LittleEndian.AppendUint32([]byte{stateVersion}, uint32(len(members))), members...)
	return append(state, strings.Join(notes, "\n")+"\n"...)
}

func three() []replication.ReplicaID { return []replication.ReplicaID{1, 2, 3} }

// follower opens replica 2 on a storage. The test acts as its leader.
func follower(t *testing.T, storage *Storage) (*Replica, *scriptedTransport, *recordingMachine) {
	t.Helper()
	p, machine := newScriptedTransport(t), &recordingMachine{}
	replica, err := Open(Options{
		Self: 2, Members: three(), Storage: storage, StateMachine: machine, Transport: p, ViewChangeTimeout: time.Hour,
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = replica.Close() })
	return replica, p, machine
}

// left returns a storage in term 2 whose log has the configuration, followed by commands of these terms.
func left(t *testing.T, terms ...uint64) *Storage {
	t.Helper()
	storage := NewMemoryStorage()
	require.NoError(t, storage.bootstrap(three()))
	require.NoError(t, storage.stable.SetUint64([]byte(keyCurrentTerm), 2))
	for i, term := range terms {
		require.NoError(t, storage.logs.StoreLog(&hraft.Log{
			Index: uint64(i + 2), Term: term, Type: hraft.LogCommand, Data: []byte("its own"), Extensions: extension(replication.ViewNumber(term)),
		}))
	}
	return storage
}
