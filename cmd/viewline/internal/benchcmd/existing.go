package benchcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

// temporaryFlags configure a temporary cluster.
func temporaryFlags() []string {
	return []string{"shards", "replicas", "backend", "leases", "log", "together", "placement", "tls", "memory"}
}

// existingCluster is the cluster of --coordinators.
type existingCluster struct {
	target   bench.Target
	shards   int
	replicas []operator.Replica
}

// connectExisting fails unless every replica responds, so that nothing is written to a cluster that cannot be measured.
func (a *app) connectExisting(ctx context.Context) (*existingCluster, error) {
	existing, err := a.surveyExisting(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := bench.MeterOf(existing.replicas); err != nil && !errors.Is(err, bench.ErrVoid) {
		return nil, err
	}
	return existing, nil
}

// surveyExisting is connectExisting for a cluster whose replicas may be down.
func (a *app) surveyExisting(ctx context.Context) (*existingCluster, error) {
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	groups, err := a.Groups(ctx)
	if err != nil {
		return nil, err
	}
	replicas := operator.Survey(ctx, groups, a.DialOptions...)
	target := bench.TargetOf(a.ClerkOptions(), groups, a.DialOptions...)
	return &existingCluster{target: target, shards: len(groups) - 1, replicas: replicas}, nil
}

// noteIgnoredFlags names the given flags that have no effect on an existing cluster.
func (a *app) noteIgnoredFlags(given func(flag string) bool, hashTags bool) {
	for _, flag := range temporaryFlags() {
		inherited := os.Getenv(cli.EnvName(flag)) != "" // it may be set for other commands
		if given(flag) && !inherited && (flag != "placement" || !hashTags) {
			fmt.Fprintf(a.Err, "--%s is ignored: it applies only to a temporary cluster\n", flag)
		}
	}
}

// String describes what must stay the same for runs to be comparable.
func (c *existingCluster) String() string {
	distinct := func(of func(operator.Replica) string) string {
		var values []string
		for _, r := range c.replicas {
			if r.Error == "" {
				values = append(values, of(r))
			}
		}
		slices.Sort(values)
		return strings.Join(slices.Compact(values), " and ")
	}
	return fmt.Sprintf("id %s, shards: %d, nodes: %d, backend: %s, viewline %s",
		distinct(func(r operator.Replica) string { return r.Cluster }), c.shards, len(operator.OnePerProcess(c.replicas)),
		distinct(func(r operator.Replica) string { return fmt.Sprintf("%s (%s, %s)", r.Backend, r.Log, r.Durability) }),
		distinct(func(r operator.Replica) string { return r.Version }))
}
