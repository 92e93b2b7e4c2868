package raft

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// offeringTransport serves one snapshot.
type offeringTransport struct {
	Transport
	chunks replication.ChunkReader
}

func (o offeringTransport) FetchCheckpoint(
	context.Context, replication.ReplicaID, replication.CheckpointRequest,
) ([]byte, replication.ChunkReader, error) {
	return nil, o.chunks, nil
}

type delayedWriter time.Duration

func (w delayedWriter) Write(data []byte) (int, error) {
	time.Sleep(time.Duration(w))
	return len(data), nil
}

func TestASnapshotFetchIsThrottled(t *testing.T) {
	const chunks = 8
	for write, pause := range map[time.Duration]time.Duration{
		0:                     0,
		10 * time.Millisecond: 40 * time.Millisecond,
		time.Second:           fetchTimeoutDefault / pausesPerTimeout,
	} {
		synctest.Test(t, func(t *testing.T) {
			rpcs := &rpc{ctx: t.Context(), counters: &counters{}}
			snapshot := &offer{data: bytes.NewReader(make([]byte, chunks))}
			reader := &offerReader{rpc: rpcs, offer: snapshot, buffer: make([]byte, 1)}
			rpcs.options = Options{FetchTimeout: fetchTimeoutDefault, Transport: offeringTransport{chunks: reader}}
			fetch, err := rpcs.fetch(1, &pb.RaftMessage{})
			require.NoError(t, err)
			defer fetch.close()
			began := time.Now()
			_, err = io.Copy(delayedWriter(write), fetch)
			require.NoError(t, err)
			require.Equal(t, chunks*(write+pause), time.Since(began))
		})
	}
}
