package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/node"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/shardserver"
)

// Each node takes its settings from its own files, so that an operator can change them even when nobody may administer
// the cluster any more. The coordinator's log records those on which the members of each group last agreed. A new replica
// gets what the members agree on now, and the record where they differ.

const (
	// settingsLook is how often a replica checks whether it has become primary, and settingsRetry how often a primary
	// tries to record settings that differ from the record.
	settingsLook  = time.Second
	settingsRetry = 5 * time.Second
	// settingsRecheck is how often a primary reads a record that was correct. That undoes a late write of its predecessor.
	settingsRecheck = time.Minute
)

// setting is a key of a node's file that an operator may change, and that all members of a group should share.
type setting struct {
	key string
	// get returns the effective value in a canonical form, defaults included. ok is false if the key does not apply to the replica.
	get func(*NodeConfig) (value string, ok bool)
	// set is the inverse of get.
	set func(*NodeConfig, string) error
}

func settingsTable() []setting {
	duration := func(into *time.Duration, value string) (err error) {
		*into, err = time.ParseDuration(value)
		return err
	}
	return []setting{
		{operator.SettingAdministrators, func(c *NodeConfig) (string, bool) {
			return strings.Join(c.TLS.administrators(), ","), c.TLS != nil
		}, func(c *NodeConfig, value string) error {
			c.TLS.Administrators = splitNames(value)
			return nil
		}},
		{"memory", func(c *NodeConfig) (string, bool) {
			return c.Memory.String(), c.Group != CoordinatorGroup
		}, func(c *NodeConfig, value string) error { return c.Memory.UnmarshalTOML(value) }},
		{"history", func(c *NodeConfig) (string, bool) {
			return cmp.Or(c.History, c.Timeouts.Snapshot, shardserver.DefaultVersionHorizonLag).String(), c.Group != CoordinatorGroup
		}, func(c *NodeConfig, value string) error { return duration(&c.History, value) }},
		{"sessions_max", func(c *NodeConfig) (string, bool) {
			return strconv.Itoa(cmp.Or(c.SessionsMax, node.SessionsMaxDefault)), true
		}, func(c *NodeConfig, value string) (err error) {
			c.SessionsMax, err = strconv.Atoi(value)
			return err
		}},
		{"heartbeat", func(c *NodeConfig) (string, bool) {
			return c.Timeouts.withDefaults().Heartbeat.String(), true
		}, func(c *NodeConfig, value string) error { return duration(&c.Timeouts.Heartbeat, value) }},
		{"view_change", func(c *NodeConfig) (string, bool) {
			return c.Timeouts.withDefaults().ViewChange.String(), true
		}, func(c *NodeConfig, value string) error { return duration(&c.Timeouts.ViewChange, value) }},
	}
}

// settingKeys returns the keys of all settings, in a fixed order.
func settingKeys() (keys []string) {
	for _, setting := range settingsTable() {
		keys = append(keys, setting.key)
	}
	return keys
}

func splitNames(value string) []string {
	return strings.FieldsFunc(value, func(r rune) bool { return r == ',' })
}

// settings returns the values of the settings that apply to the replica, by key.
func (c *NodeConfig) settings() map[string]string {
	values := map[string]string{}
	for _, setting := range settingsTable() {
		if value, ok := setting.get(c); ok {
			values[setting.key] = value
		}
	}
	return values
}

// inherit gives the configuration of a new replica the settings of its group. Defaults are not written out.
func (c *NodeConfig) inherit(values map[string]string) error {
	for _, setting := range settingsTable() {
		value, known := values[setting.key]
		if have, applies := setting.get(c); known && applies && have != value {
			if err := setting.set(c, value); err != nil {
				return fmt.Errorf("the cluster's %s is %q: %w", setting.key, value, err)
			}
		}
	}
	return nil
}

// settings returns the replica's effective settings: those of the process may be in the file of another replica.
func (r *localReplica) settings() map[string]string {
	effective := *r.config
	effective.TLS, effective.SessionsMax = r.of.process.tls, r.of.process.sessionsMax
	return effective.settings()
}

// groupSettings returns the settings for a new replica, and a note on each for which the members give no clear answer.
// Members of older releases report none. recorded is called only if the members differ.
func groupSettings(members []operator.Replica, primary uint32, recorded func() map[string]string) (values map[string]string, notes []string) {
	values = map[string]string{}
	for _, key := range settingKeys() {
		reported := slices.Sorted(maps.Keys(operator.SettingValues(members, key)))
		if len(reported) == 0 {
			continue
		}
		value, source := reported[0], "those whom all of them name"
		if key == operator.SettingAdministrators { // a name that was removed anywhere must not come back
			value = strings.Join(slices.DeleteFunc(splitNames(value), func(name string) bool {
				return slices.ContainsFunc(reported, func(names string) bool { return !slices.Contains(splitNames(names), name) })
			}), ",")
		} else if len(reported) > 1 {
			value, source = resolveSetting(members, primary, key, recorded())
		}
		if values[key] = value; len(reported) > 1 {
			notes = append(notes, fmt.Sprintf("the members differ in %s, so the new replica has %q: %s", key, value, source))
		}
	}
	return values, notes
}

// resolveSetting chooses among the different values that members report.
func resolveSetting(members []operator.Replica, primary uint32, key string, recorded map[string]string) (value, source string) {
	if value, known := recorded[key]; known {
		return value, "the value on which they last agreed"
	}
	for i := range members {
		if reported, has := members[i].Settings[key]; has && (source == "" || members[i].Replica == primary) {
			value, source = reported, fmt.Sprintf("the value of replica %d", members[i].Replica)
		}
	}
	return value, source
}

// recordedSettingsTimeout limits how long Join waits for the recorded settings.
const recordedSettingsTimeout = 5 * time.Second

// recordedSettings asks the coordinator for the settings of the group that is joined. It returns none if there is no record.
func (j *joining) recordedSettings(ctx context.Context) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, recordedSettingsTimeout)
	defer cancel()
	options := route.Options{Dial: j.options.Dial}
	for _, member := range j.coordinators {
		options.Coordinators = append(options.Coordinators, member.Address)
	}
	router, err := route.Open(ctx, options)
	if err != nil {
		return nil
	}
	defer router.Close() //nolint:errcheck // it never fails
	// A coordinator of an older release refuses the request.
	response, _ := router.Do(ctx, route.Call{Group: CoordinatorGroup, Request: settingsRequest(j.options.Group), Resend: true})
	return recordedIn(response)
}

func settingsRequest(group uint32) *pb.Request {
	return &pb.Request{Body: &pb.Request_Settings{Settings: &pb.SettingsRequest{Group: group}}}
}

func recordedIn(response *pb.Response) map[string]string {
	values := map[string]string{}
	for _, setting := range response.GetSettings().GetRecorded().GetSettings() {
		values[setting.GetKey()] = setting.GetValue()
	}
	return values
}

// keepSettingsRecorded keeps the coordinator's record of the group's settings current whenever this replica is the primary,
// until ctx ends.
func (r *localReplica) keepSettingsRecorded(ctx context.Context) {
	var due time.Time
	for wait(ctx, settingsLook); ctx.Err() == nil; wait(ctx, settingsLook) {
		if !r.hosted.Load().Replicator.Status().Leading {
			due = time.Time{}
		} else if !time.Now().Before(due) {
			due = time.Now().Add(settingsRecheck)
			if err := r.recordSettings(ctx); err != nil {
				r.options.Logger.Debug("the group's settings are not recorded", "reason", err)
				due = time.Now().Add(settingsRetry)
			}
		}
	}
}

// recordSettings returns nil if the coordinator has this replica's settings. It records them if a majority of the members
// have them, and none that answers has others. Settings change only at a restart, so the members are rarely asked.
func (r *localReplica) recordSettings(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settingsRetry)
	defer cancel()
	own := r.settings()
	switch response, err := r.askCoordinator(ctx, settingsRequest(r.config.Group)); {
	case err != nil:
		return err
	case !response.GetSettings().GetSupported():
		return errors.New("the coordinator's log needs an upgrade")
	case maps.Equal(recordedIn(response), own):
		return nil
	}
	others, detours := Group{ID: r.config.Group, Cluster: r.config.Cluster}, addressesOf(r.config.Peers)
	for _, member := range r.addresses.membership().Members {
		if id := uint32(member.ID); id != r.config.Replica {
			others.Members = append(others.Members, GroupMember{Replica: id, Address: r.addresses.reach(id, detours)})
		}
	}
	agreeing := 1
	for _, member := range operator.Ask(ctx, []Group{others}, r.of.dial...) {
		if member.Error != "" {
			continue
		}
		if agreeing++; !maps.Equal(member.Settings, own) {
			return fmt.Errorf("replica %d has other settings", member.Replica)
		}
	}
	if agreeing <= (len(others.Members)+1)/2 {
		return errors.New("too few members answer")
	}
	record := &pb.GroupSettings{Group: r.config.Group}
	for _, key := range slices.Sorted(maps.Keys(own)) {
		record.Settings = append(record.Settings, &pb.Setting{Key: key, Value: own[key]})
	}
	_, err := r.askCoordinator(ctx, &pb.Request{Body: &pb.Request_RecordSettings{RecordSettings: record}})
	return err
}

// askCoordinator sends a request of a group's primary to the coordinator's. That may be this replica, whose node need not
// have a router.
func (r *localReplica) askCoordinator(ctx context.Context, request *pb.Request) (*pb.Response, error) {
	if r.config.Group != CoordinatorGroup {
		router, err := r.of.router.await(ctx)
		if err != nil {
			return nil, err
		}
		return router.Do(ctx, route.Call{Group: CoordinatorGroup, Request: request, Resend: true})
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
