package loads

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/measure/benchload"
)

// members is the size of a peer's cluster, the same as that of a viewline group.
const members = 3

// etcd is a store.
type etcd struct {
	directory string
	processes []*proc.Process
	client    *clientv3.Client
	queue     *recipe.Queue
}

// startEtcd starts a cluster. Its client sends all requests to the leader, as viewline's sends them to the primaries.
// With AllMembers it uses round robin, the client's default, which costs more because followers forward most requests.
func startEtcd(ctx context.Context, program string, r Row) (_ store, err error) {
	e := &etcd{}
	defer func() {
		if err != nil {
			err = errors.Join(err, e.close())
		}
	}()
	if e.directory, err = os.MkdirTemp("", "etcd-bench-"); err != nil {
		return nil, err
	}
	urls, err := freeURLs(2 * members)
	if err != nil {
		return nil, err
	}
	clients, peers := urls[:members], urls[members:]
	var initial []string
	for i, peer := range peers {
		initial = append(initial, fmt.Sprintf("m%d=%s", i, peer))
	}
	for i := range members {
		name := fmt.Sprintf("m%d", i)
		if err := e.startMember(program, name,
			"--name", name, "--data-dir", filepath.Join(e.directory, name), "--initial-cluster", strings.Join(initial, ","),
			"--listen-client-urls", clients[i], "--advertise-client-urls", clients[i],
			"--listen-peer-urls", peers[i], "--initial-advertise-peer-urls", peers[i]); err != nil {
			return nil, err
		}
	}
	if err := e.dial(clients); err != nil {
		return nil, err
	}
	leader, err := e.await(ctx, clients)
	if err == nil && !r.AllMembers {
		e.client.SetEndpoints(leader)
	}
	return e, err
}

func (e *etcd) dial(endpoints []string) (err error) {
	e.client, err = clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithNoProxy()}})
	if err == nil {
		e.queue = recipe.NewQueue(e.client, queueName)
	}
	return err
}

func (e *etcd) connect(context.Context) (store, error) {
	other := &etcd{}
	return other, other.dial(e.client.Endpoints())
}

// freeURLs returns different loopback addresses that are free.
func freeURLs(count int) (urls []string, err error) {
	for len(urls) < count {
		address, err := cluster.FreeAddress()
		if err != nil {
			return nil, err
		}
		if url := "http://" + address; !slices.Contains(urls, url) {
			urls = append(urls, url)
		}
	}
	return urls, nil
}

// startMember starts a process with default settings, ignoring ETCD_ variables in the environment.
func (e *etcd) startMember(program, name string, arguments ...string) error {
	command := exec.Command(program, arguments...)
	command.Env = proc.EnvironWithout("ETCD_")
	process, err := proc.Start(command, proc.Options{Log: filepath.Join(e.directory, name+".log")})
	if err == nil {
		e.processes = append(e.processes, process)
	}
	return err
}

// await waits until every member knows a leader, and returns the leader's endpoint.
func (e *etcd) await(ctx context.Context, endpoints []string) (string, error) {
	for {
		leader, known, failed := "", 0, error(nil)
		for _, endpoint := range endpoints {
			limited, cancel := context.WithTimeout(ctx, time.Second)
			status, err := e.client.Status(limited, endpoint)
			cancel()
			if err != nil {
				failed = err
				continue
			}
			if status.Leader != 0 {
				known++
			}
			if status.Leader == status.Header.MemberId {
				leader = endpoint
			}
		}
		if known == len(endpoints) && leader != "" {
			return leader, nil
		}
		for i, p := range e.processes {
			if !p.Running() {
				return "", fmt.Errorf("etcd member m%d exited: %w; its log ends with:\n%s", i, p.Wait(), p.LogTail(2000))
			}
		}
		if !env.Pause(ctx, 50*time.Millisecond) {
			return "", errors.Join(ctxerr.Cause(ctx), failed)
		}
	}
}

func (e *etcd) put(ctx context.Context, oid string, value []byte) error {
	_, err := e.client.Put(ctx, oid, string(value))
	return err
}

func (e *etcd) get(ctx context.Context, oid string) error {
	answer, err := e.client.Get(ctx, oid)
	if err == nil && len(answer.Kvs) == 0 {
		return benchload.ErrMissing
	}
	return err
}

func (e *etcd) scan(ctx context.Context, from string, limit int) error {
	end := scanEnd(from)
	answer, err := e.client.Get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(int64(limit)))
	if err == nil && len(answer.Kvs) == 0 {
		return benchload.ErrMissing
	}
	return err
}

// enqueueDequeue uses etcd's recipe. Dequeue takes no context: if an item is lost, it blocks until the client is
// closed.
func (e *etcd) enqueueDequeue(ctx context.Context, item []byte) error {
	if err := e.queue.Enqueue(string(item)); err != nil {
		return err
	}
	taken := make(chan error, 1)
	go func() {
		_, err := e.queue.Dequeue()
		taken <- err
	}()
	select {
	case err := <-taken:
		return err
	case <-ctx.Done():
		return ctxerr.Cause(ctx)
	}
}

func (e *etcd) update(ctx context.Context, reads, writes []string, value []byte) error {
	_, err := concurrency.NewSTM(e.client, func(tx concurrency.STM) error {
		for _, oid := range reads {
			if tx.Get(oid) == "" {
				return benchload.ErrMissing
			}
		}
		for _, oid := range writes {
			tx.Put(oid, string(value))
		}
		return nil
	}, concurrency.WithPrefetch(reads...), concurrency.WithAbortContext(ctx))
	return err
}

func (e *etcd) close() (err error) {
	if e.client != nil {
		err = e.client.Close()
	}
	for _, process := range e.processes {
		err = errors.Join(err, process.Close())
	}
	return errors.Join(err, os.RemoveAll(e.directory))
}
