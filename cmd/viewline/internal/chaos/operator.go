package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/verify/process"
)

// commandTimeout is the --timeout of the commands.
const commandTimeout = 20 * time.Second

// execute runs a viewline command from outside all partitions, as an operator would.
func (r *run) execute(ctx context.Context, arguments ...string) (stdout, stderr []byte, err error) {
	command := exec.CommandContext(ctx, r.options.Binary, slices.Concat(arguments, []string{
		"--timeout", commandTimeout.String(), "--coordinators", strings.Join(r.target.Coordinators(), ","),
	})...)
	if r.identity != "" {
		command.Args = append(command.Args, "--identity", r.identity)
	} else if r.network.namespaces != nil {
		command.Args = append(command.Args, "--insecure")
	}
	var output, errorOutput bytes.Buffer
	command.Env, command.Stdout, command.Stderr = proc.EnvironWithout("VIEWLINE_"), &output, &errorOutput
	if err = r.network.outside(command.Start); err == nil {
		err = command.Wait()
	}
	return output.Bytes(), errorOutput.Bytes(), err
}

// runCommand is execute for a command that must succeed. It decodes the JSON output.
func (r *run) runCommand(ctx context.Context, into any, arguments ...string) error {
	stdout, stderr, err := r.execute(ctx, append(arguments, "--output", "json")...)
	if err != nil {
		return fmt.Errorf("chaos: viewline %s: %w: %s", strings.Join(arguments, " "), err, bytes.TrimSpace(stderr))
	}
	if into == nil {
		return nil
	}
	if err := json.Unmarshal(stdout, into); err != nil {
		return fmt.Errorf("chaos: viewline %s printed %.200q: %w", strings.Join(arguments, " "), stdout, err)
	}
	return nil
}

// member is a member of a group in the output of the command line.
type member struct {
	Replica     uint32 `json:"replica"`
	Address     string `json:"address"`
	Incarnation uint64 `json:"incarnation"`
	Witness     bool   `json:"witness"`
	Epoch       uint64 `json:"epoch"`
}

// listMembers runs `viewline member list`.
func (r *run) listMembers(ctx context.Context, group uint32) (members []member, err error) {
	return members, r.runCommand(ctx, &members, "member", "list", "--group", groupname.Argument(group))
}

// changeMembers runs a `viewline member` command until the group has the wanted members, and returns the number of
// attempts.
func (r *run) changeMembers(ctx context.Context, group uint32, wanted func([]member) bool, arguments ...string) (times int, err error) {
	arguments = append([]string{"member", arguments[0], "--group", groupname.Argument(group)}, arguments[1:]...)
	return times, operator.Poll(ctx, func() error {
		times++
		changeErr := r.runCommand(ctx, nil, arguments...)
		members, err := r.listMembers(ctx, group)
		switch {
		case err == nil && wanted(members):
			r.setMembers(group, members)
			return nil
		case changeErr == nil && err == nil: // a list from a time without a primary may be outdated
			return fmt.Errorf("%w: viewline %s succeeded, but the members are %v", ErrMembers, strings.Join(arguments, " "), members)
		default:
			return errors.Join(changeErr, err)
		}
	})
}

// setMembers tells the cluster which members to query from now on.
func (r *run) setMembers(group uint32, members []member) {
	var converted []cluster.GroupMember
	for _, m := range members {
		converted = append(converted, cluster.GroupMember{Replica: m.Replica, Address: m.Address, Witness: m.Witness})
	}
	r.cluster.SetMembers(group, converted)
}

func has(members []member, replica uint32) bool {
	return slices.ContainsFunc(members, func(m member) bool { return m.Replica == replica })
}

// startNewReplica sets up and starts the node of a new replica. If several join at once, each needs an explicit ID
// (named), because the group does not know any of them yet.
func (r *run) startNewReplica(ctx context.Context, group uint32, named bool) (node process.Node, err error) {
	if len(r.largest) == 0 {
		r.largest = map[uint32]uint32{}
	}
	r.largest[group] = max(r.largest[group], uint32(r.options.Replicas)) + 1
	node = process.Node{Group: group, Replica: r.largest[group]}
	var address string
	if r.network.namespaces == nil {
		if address, err = cluster.FreeAddress(); err != nil {
			return node, err
		}
	}
	if address, err = r.network.join(node, address); err != nil {
		return node, err
	}
	var name []string
	if named {
		name = []string{"--replica", strconv.FormatUint(uint64(node.Replica), 10)}
	}
	file, err := r.setUp(ctx, node, address, name...)
	if err != nil {
		return node, err
	}
	_, err = r.cluster.Adopt(file)
	return node, err
}

// setUp creates the directory of a new replica, or of a new incarnation of a member, and returns the path of the
// node's file.
func (r *run) setUp(ctx context.Context, node process.Node, address string, more ...string) (file string, err error) {
	var done struct {
		Replica uint32 `json:"replica"`
		Node    string `json:"node"`
	}
	err = r.runCommand(ctx, &done, append([]string{
		"init", "--join", groupname.Argument(node.Group), "--address", address, "--directory", r.directoryOf(node),
	}, more...)...)
	if err == nil && done.Replica != node.Replica {
		err = fmt.Errorf("%w: the new node is replica %d of group %d, want replica %d", ErrMembers, done.Replica, node.Group, node.Replica)
	}
	return done.Node, err
}

// directoryOf returns a node's directory.
func (r *run) directoryOf(node process.Node) string { return filepath.Join(r.directory, node.String()) }
