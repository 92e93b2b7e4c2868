package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/server/config"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Each node takes its settings from its own files, so that an operator can change them even when nobody may administer
// the cluster any more. The coordinator's log records those on which the members of each group last agreed. A new replica
// gets what the members agree on now, and the record where they differ.

const (
	// settingsPollInterval is how often a replica checks whether it has become primary, and settingsRetry how often a primary
	// tries to record settings that differ from the record.
	settingsPollInterval  = time.Second
	settingsRetryInterval = 5 * time.Second
	// settingsRecheckInterval is how often a primary reads a record that was correct. That undoes a late write of its predecessor.
	settingsRecheckInterval = time.Minute
)

// settings returns the replica's effective settings: those of the process may be in the file of another replica.
func (r *localReplica) settings() map[string]string {
	effective := *r.config
	effective.TLS, effective.SessionsMax = r.node.process.TLS, r.node.process.SessionsMax
	return config.Settings(&effective)
}

// keepSettingsRecorded keeps the coordinator's record of the group's settings current whenever this replica is the primary,
// until ctx ends.
func (r *localReplica) keepSettingsRecorded(ctx context.Context) {
	var due time.Time
	for sleep(ctx, settingsPollInterval); ctx.Err() == nil; sleep(ctx, settingsPollInterval) {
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

// recordSettings returns nil if the coordinator has this replica's settings. It records them if a majority of the members
// have them, and none that answers has others. Settings change only at a restart, so the members are rarely asked.
func (r *localReplica) recordSettings(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settingsRetryInterval)
	defer cancel()
	own := r.settings()
	switch response, err := r.callCoordinator(ctx, config.SettingsRequest(r.config.Group)); {
	case err != nil:
		return err
	case !response.GetSettings().GetSupported():
		return errors.New("the coordinator's log needs an upgrade")
	case maps.Equal(config.RecordedSettings(response), own):
		return nil
	}
	others, detours := config.Group{ID: r.config.Group, Cluster: r.config.Cluster}, addressesOf(r.config.Peers)
	for _, member := range r.addresses.membership().Members {
		if id := uint32(member.ID); id != r.config.Replica {
			others.Members = append(others.Members, config.GroupMember{Replica: id, Address: r.addresses.dialAddress(id, detours)})
		}
	}
	agreeing := 1
	for _, member := range operator.Survey(ctx, []config.Group{others}, r.node.dial...) {
		if member.Error != "" {
			continue
		}
		if agreeing++; !maps.Equal(member.Settings, own) {
			return fmt.Errorf("replica %d has different settings", member.Replica)
		}
	}
	if agreeing <= (len(others.Members)+1)/2 {
		return errors.New("fewer than a majority of the members responded")
	}
	record := &pb.GroupSettings{Group: r.config.Group}
	for _, key := range slices.Sorted(maps.Keys(own)) {
		record.Settings = append(record.Settings, &pb.Setting{Key: key, Value: own[key]})
	}
	_, err := r.callCoordinator(ctx, &pb.Request{Body: &pb.Request_RecordSettings{RecordSettings: record}})
	return err
}

// callCoordinator sends a request of a group's primary to the coordinator's. That may be this replica, whose node need not
// have a router.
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
		if refusal := response.GetError(); refusal != nil {
			return nil, errors.New(refusal.GetMessage())
		}
		return response, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
