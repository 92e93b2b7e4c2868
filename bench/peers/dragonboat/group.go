package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/bench/peers/usage"
	"github.com/viewline/viewline/internal/proc"
)

// leaderWait bounds the election of a leader.
const leaderWait = 30 * time.Second

// load is a request to the leader. The response is a result.
type load struct {
	Proposers int           `json:"proposers"`
	Bytes     int           `json:"bytes"`
	WarmUp    time.Duration `json:"warm_up"`
	Duration  time.Duration `json:"duration"`
}

// group has the processes of one group.
type group struct {
	directory string
	children  []*child
}

// child is a replica's process. It ends when its input is closed.
type child struct {
	*proc.Process
	output *bufio.Scanner
}

func start(ctx context.Context, replicas int) (_ *group, err error) {
	g := &group{}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.stop())
		}
	}()
	if g.directory, err = os.MkdirTemp("", "dragonboat-"); err != nil {
		return nil, err
	}
	addresses := make([]string, replicas)
	for i := range addresses {
		if addresses[i], err = freeAddress(); err != nil {
			return nil, err
		}
	}
	for i := range addresses {
		c, err := startChild(ctx, i+1, addresses, filepath.Join(g.directory, strconv.Itoa(i+1)))
		if err != nil {
			return nil, err
		}
		g.children = append(g.children, c)
	}
	return g, nil
}

func freeAddress() (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer func() { _ = listener.Close() }()
	return listener.Addr().String(), nil
}

func startChild(ctx context.Context, id int, addresses []string, directory string) (*child, error) {
	command := exec.CommandContext(ctx, os.Args[0], replicaCommand, strconv.Itoa(id), directory, strings.Join(addresses, ","))
	command.Stderr = os.Stderr
	process, err := proc.Start(command, proc.Options{Pipes: true})
	if err != nil {
		return nil, err
	}
	return &child{process, bufio.NewScanner(process.Stdout)}, nil
}

// call sends a request and decodes the response.
func (c *child) call(request, response any) error {
	data, err := json.Marshal(request)
	if err != nil {
		return err
	}
	if _, err := c.Stdin.Write(append(data, '\n')); err != nil {
		return err
	}
	if !c.output.Scan() {
		return errors.Join(errors.New("a replica has exited"), c.output.Err())
	}
	return json.Unmarshal(c.output.Bytes(), response)
}

// run runs a load on the current leader.
func (g *group) run(wanted load) (result, error) {
	for end := time.Now().Add(leaderWait); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		for _, c := range g.children {
			var leads bool
			if err := c.call(load{}, &leads); err != nil {
				return result{}, err
			}
			if !leads {
				continue
			}
			before, _, err := usage.Children() // the replicas, including the warm-up
			if err != nil {
				return result{}, err
			}
			var r result
			if err := c.call(wanted, &r); err != nil {
				return result{}, err
			}
			after, _, err := usage.Children()
			r.Backend, r.Replicas, r.CPUSeconds = "dragonboat", len(g.children), (after - before).Seconds()
			return r, err
		}
	}
	return result{}, fmt.Errorf("no leader within %v", leaderWait)
}

// stop stops all processes and removes their data.
func (g *group) stop() (err error) {
	for _, c := range g.children {
		err = errors.Join(err, c.Stdin.Close())
	}
	for _, c := range g.children {
		late := time.AfterFunc(10*time.Second, func() { _ = c.Close() })
		err = errors.Join(err, c.Wait(), c.Close())
		late.Stop()
	}
	return errors.Join(err, os.RemoveAll(g.directory))
}
