package etcdraft

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/viewline/viewline/bench/peers/internal/backends"
	"github.com/viewline/viewline/replication/vr/storage"
)

func appendOf(term, first, last uint64) *pb.Message {
	m := &pb.Message{Term: &term, Vote: new(uint64(1))}
	for index := first; index <= last; index++ {
		m.Entries = append(m.Entries, &pb.Entry{Term: &term, Index: new(index), Data: []byte("value")})
	}
	return m
}

func TestTheDiskHasTheLog(t *testing.T) {
	for name, c := range map[string]struct {
		appends []*pb.Message // one write, after entries 1 and 2 of term 1
		terms   []uint64
	}{
		"merged":                  {[]*pb.Message{appendOf(1, 3, 3), appendOf(2, 4, 4)}, []uint64{1, 1, 1, 2}},
		"replaces stored entries": {[]*pb.Message{appendOf(1, 3, 4), appendOf(2, 2, 2)}, []uint64{1, 2}},
		"replaces merged entries": {[]*pb.Message{appendOf(1, 3, 5), appendOf(2, 4, 4)}, []uint64{1, 1, 1, 2}},
		"only a vote":             {[]*pb.Message{appendOf(2, 1, 0)}, []uint64{1, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			directory := t.TempDir()
			l, err := createLog(backends.Replica{Self: 1, Directory: directory})
			require.NoError(t, err)
			require.NoError(t, l.write([]*pb.Message{appendOf(1, 1, 2)}))
			syncs := l.disk.Syncs()
			require.NoError(t, l.write(c.appends))
			require.Greater(t, l.disk.Syncs(), syncs)
			require.NoError(t, l.disk.Close())

			disk, err := storage.Open(directory, storage.Options{})
			require.NoError(t, err)
			defer disk.Close()
			loaded, err := disk.Load()
			require.NoError(t, err)
			require.Empty(t, loaded.Damage)
			require.EqualValues(t, 2, loaded.HardState.View)
			var terms []uint64
			for _, entry := range loaded.Entries {
				terms = append(terms, uint64(entry.View))
			}
			require.Equal(t, c.terms, terms)
		})
	}
}
