package loads

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"time"

	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/measure/benchload"
)

// gateway is a store whose puts and gets use the system's HTTP gateway. Both systems get the same client: HTTP/1.1, with
// a persistent connection for each caller.
type gateway struct {
	store   // for the other operations; nil in a further client
	system  string
	url     string
	client  *http.Client
	process *proc.Process // viewline's gateway; etcd's is part of each member
}

func newHTTPClient() *http.Client {
	return &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1024}}
}

// startGateway returns a store that takes over the cluster, even with an error. etcd's requests go to the first endpoint
// of its client, which is the leader by default. viewline's go to one gateway process, whose CPU time counts as the
// servers'.
func startGateway(ctx context.Context, program string, cluster store) (store, error) {
	g := &gateway{store: cluster, system: side.Etcd, client: newHTTPClient()}
	if e, ok := cluster.(*etcd); ok {
		g.url = e.client.Endpoints()[0]
		return g, nil
	}
	urls, err := freeURLs(1)
	if err != nil {
		return g, err
	}
	g.system, g.url = side.Viewline, urls[0]
	command := exec.Command(program, "gateway", "--listen", strings.TrimPrefix(g.url, "http://"),
		"--coordinators", strings.Join(cluster.(*viewline).cluster.Coordinators(), ","))
	command.Env = proc.EnvironWithout("VIEWLINE_")
	if g.process, err = proc.Start(command, proc.Options{}); err != nil {
		return g, err
	}
	for {
		if _, err = g.send(ctx, http.MethodGet, "/healthz", nil); err == nil || ctx.Err() != nil {
			return g, err
		}
		if !g.process.Running() {
			return g, fmt.Errorf("the gateway exited: %w; its log ends with:\n%s", g.process.Wait(), g.process.LogTail(2000))
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (g *gateway) connect(context.Context) (store, error) {
	return &gateway{system: g.system, url: g.url, client: newHTTPClient()}, nil
}

// send returns the body of a successful response.
func (g *gateway) send(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, g.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := g.client.Do(request)
	if err != nil {
		return nil, err
	}
	body, err = io.ReadAll(response.Body)
	if err = errors.Join(err, response.Body.Close()); err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return body, err
}

// etcdPair is a key and value in etcd's JSON API.
type etcdPair struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
}

func (g *gateway) sendToEtcd(ctx context.Context, path string, pair etcdPair) ([]byte, error) {
	body, err := json.Marshal(pair)
	if err != nil {
		return nil, err
	}
	return g.send(ctx, http.MethodPost, path, body)
}

func (g *gateway) put(ctx context.Context, oid string, value []byte) (err error) {
	if g.system == side.Etcd {
		_, err = g.sendToEtcd(ctx, "/v3/kv/put", etcdPair{[]byte(oid), value})
	} else {
		_, err = g.send(ctx, http.MethodPut, "/v1/keys/"+oid, value)
	}
	return err
}

func (g *gateway) get(ctx context.Context, oid string) error {
	value, err := g.value(ctx, oid)
	if err == nil && len(value) == 0 {
		return benchload.ErrMissing
	}
	return err
}

func (g *gateway) value(ctx context.Context, oid string) ([]byte, error) {
	if g.system == side.Viewline {
		return g.send(ctx, http.MethodGet, "/v1/keys/"+oid, nil)
	}
	body, err := g.sendToEtcd(ctx, "/v3/kv/range", etcdPair{Key: []byte(oid)})
	if err != nil {
		return nil, err
	}
	var response struct {
		Pairs []etcdPair `json:"kvs"`
	}
	if err := json.Unmarshal(body, &response); err != nil || len(response.Pairs) == 0 {
		return nil, err
	}
	return response.Pairs[0].Value, nil
}

func (g *gateway) close() (err error) {
	g.client.CloseIdleConnections()
	if g.process != nil {
		err = g.process.Close()
	}
	if g.store != nil {
		err = errors.Join(err, g.store.close())
	}
	return err
}
