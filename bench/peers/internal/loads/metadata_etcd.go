package loads

import (
	"cmp"
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/viewline/viewline/internal/measure/benchload/metadata"
)

// runMetadata works like etcd's STM, which cannot scan. Unlike that, it sends no commit if there is nothing to write.
func (e *etcd) runMetadata(ctx context.Context, o metadata.Operation) (int64, error) {
	for {
		reader := &etcdReader{client: e.client}
		change, err := o.Run(ctx, reader)
		if err != nil || len(change.Writes) == 0 {
			return 0, err
		}
		var writes []clientv3.Op
		for _, write := range change.Writes {
			if write.Value == nil {
				writes = append(writes, clientv3.OpDelete(write.Key))
			} else {
				writes = append(writes, clientv3.OpPut(write.Key, string(write.Value)))
			}
		}
		answer, err := e.client.Txn(ctx).If(reader.unchanged...).Then(writes...).Commit()
		if err != nil || answer.Succeeded {
			return change.Inodes, err
		}
	}
}

// etcdReader reads at the revision of its first read, which is linearizable.
type etcdReader struct {
	client    *clientv3.Client
	revision  int64
	unchanged []clientv3.Cmp // the conditions of a commit
}

// options lets later reads skip the quorum round, unless they may reach a member that lacks the revision.
func (r *etcdReader) options(more ...clientv3.OpOption) []clientv3.OpOption {
	if r.revision != 0 && len(r.client.Endpoints()) == 1 {
		more = append(more, clientv3.WithSerializable())
	}
	return append(more, clientv3.WithRev(r.revision))
}

// fetch reads keys in one request. A single key needs no Txn.
func (r *etcdReader) fetch(ctx context.Context, keys []string) (answers []*clientv3.GetResponse, _ error) {
	if len(keys) == 1 {
		answer, err := r.client.Get(ctx, keys[0], r.options()...)
		return append(answers, answer), err
	}
	var gets []clientv3.Op
	for _, key := range keys {
		gets = append(gets, clientv3.OpGet(key, r.options()...))
	}
	all, err := r.client.Txn(ctx).Then(gets...).Commit()
	if err != nil {
		return nil, err
	}
	for _, response := range all.Responses {
		answers = append(answers, (*clientv3.GetResponse)(response.GetResponseRange()))
	}
	return answers, nil
}

// Get implements metadata.Reader.
func (r *etcdReader) Get(ctx context.Context, keys ...string) ([][]byte, error) {
	answers, err := r.fetch(ctx, keys)
	if err != nil {
		return nil, err
	}
	r.revision = cmp.Or(r.revision, answers[0].Header.Revision)
	values := make([][]byte, len(keys))
	for i, answer := range answers {
		var modified int64
		if len(answer.Kvs) > 0 {
			values[i] = answer.Kvs[0].Value
			modified = answer.Kvs[0].ModRevision
		}
		r.unchanged = append(r.unchanged, clientv3.Compare(clientv3.ModRevision(keys[i]), "=", modified))
	}
	return values, nil
}

// Scan implements metadata.Reader. Its condition misses deletes, but only empty scans precede a commit.
func (r *etcdReader) Scan(ctx context.Context, prefix string, limit int, visit func(string, []byte)) error {
	answer, err := r.client.Get(ctx, prefix, r.options(clientv3.WithPrefix(), clientv3.WithLimit(int64(limit)))...)
	if err != nil {
		return err
	}
	r.revision = cmp.Or(r.revision, answer.Header.Revision)
	r.unchanged = append(r.unchanged, clientv3.Compare(clientv3.ModRevision(prefix), "<", r.revision+1).WithPrefix())
	for _, found := range answer.Kvs {
		visit(string(found.Key), found.Value)
	}
	return nil
}
