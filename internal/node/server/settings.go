package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Each node takes its settings from its own files, so that an operator can change them even after locking out all
// administrators. The coordinator's log records the last values on which the members of each group agreed. A joining replica
// copies the members' current values, and uses the record where they disagree.

const (
	// settingsPollInterval is how often a replica checks whether it has become primary, and settingsRetryInterval how often a
	// primary retries a failed update of the record.
	settingsPollInterval  = time.Second
	settingsRetryInterval = 5 * time.Second
	// settingsRecheckInterval is how often a primary verifies a correct record, to undo a delayed write by a former primary.
	settingsRecheckInterval = time.Minute
	// settingsTimeout limits one update of the record.
	settingsTimeout = 15 * time.Second
)

// settings returns the replica's effective settings. Process-wide ones may come from another replica's node.toml.
func (r *localReplica) settings() map[string]string {
	effective := *r.config
	effective.TLS, effective.SessionsMax = r.node.process.TLS, r.node.process.SessionsMax
	return config.Settings(&effective)
}

// keepSettingsRecorded keeps the coordinator's record of the group's settings current whenever this replica is the primary,
// until ctx ends.
func (r *localReplica) keepSettingsRecorded(ctx context.Context) {
	var due time.Time
	for env.Pause(ctx, settingsPollInterval) {
		if !r.hosted.Load().Replicator.Status().Leading {
			due = time.Time{}
		} else if !time.Now().Before(due) {
			due = time.Now().Add(settingsRecheckInterval)
			if err := r.recordSettings(ctx); err != nil {
				r.options.Logger.Debug("cannot record the group's settings", "reason", err)
				due = time.Now().Add(settingsRetryInterval)
			}
		}
	}
}

// recordSettings returns nil once the coordinator's record matches this replica's settings. It updates the record only if a
// majority of the members have these settings and no reachable member has others. Settings change only at a restart, so it
// rarely has to query the members.
func (r *localReplica) recordSettings(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	own := r.settings()
	switch response, err := r.callCoordinator(ctx, config.SettingsRequest(r.config.Group)); {
	case err != nil:
		return err
	case maps.Equal(config.RecordedSettings(response), own):
		return nil
	}
	others, overrides := config.Group{ID: r.config.Group, Cluster: r.config.Cluster}, addressesOf(r.config.Peers)
	for _, member := range r.addresses.membership().Members {
		if id := uint32(member.ID); id != r.config.Replica {
			others.Members = append(others.Members, config.GroupMember{Replica: id, Address: r.addresses.dialAddress(id, overrides)})
		}
	}
	check := func(dial []grpc.DialOption) error { return checkAgreement(ctx, own, others, dial) }
	if err := operator.RetryTimeouts(ctx, r.node.dial, check); err != nil {
		return err
	}
	record := &pb.GroupSettings{Group: r.config.Group}
	for _, key := range slices.Sorted(maps.Keys(own)) {
		record.Settings = append(record.Settings, &pb.Setting{Key: key, Value: own[key]})
	}
	_, err := r.callCoordinator(ctx, &pb.Request{Body: &pb.Request_RecordSettings{RecordSettings: record}})
	return err
}

// checkAgreement returns an error unless a majority of a group has a replica's own settings, and no other member that
// responds has different ones.
func checkAgreement(ctx context.Context, own map[string]string, others config.Group, dial []grpc.DialOption) error {
	agreeing := 1
	for _, member := range operator.Survey(ctx, []config.Group{others}, dial...) {
		if member.Error != "" {
			continue
		}
		agreeing++
		if !maps.Equal(member.Settings, own) {
			return fmt.Errorf("replica %d has different settings", member.Replica)
		}
	}
	if agreeing <= (len(others.Members)+1)/2 {
		return errors.New("fewer than a majority of the members responded")
	}
	return nil
}

// callCoordinator sends a request from a group's primary to the coordinator's primary. For the coordinator's group that is this
// replica, which is called directly because its node may have no router.
func (r *localReplica) callCoordinator(ctx context.Context, request *pb.Request) (*pb.Response, error) {
	if r.config.Group != config.CoordinatorGroup {
		router, err := r.node.router.await(ctx)
		if err != nil {
			return nil, err
		}
		return router.Do(ctx, route.Call{Group: config.CoordinatorGroup, Request: request, Resend: true})
	}
	responses := make(chan *pb.Response, 1)
	r.hosted.Load().Handler.Handle(request, time.Time{}, func(response *pb.Response) { responses <- response })
	select {
	case response := <-responses:
		if rejection := response.GetError(); rejection != nil {
			return nil, errors.New(rejection.GetMessage())
		}
		return response, nil
	case <-ctx.Done():
		return nil, ctxerr.Cause(ctx)
	}
}
