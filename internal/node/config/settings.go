package config

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/rpc"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// setting is a key of node.toml that an operator may change, and that should be equal on all members of a group.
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
			return strings.Join(Administrators(c.TLS), ","), c.TLS != nil
		}, func(c *NodeConfig, value string) error {
			c.TLS.Administrators = SplitNames(value)
			return nil
		}},
		{"memory", func(c *NodeConfig) (string, bool) {
			return c.Memory.String(), c.Group != CoordinatorGroup
		}, func(c *NodeConfig, value string) error { return c.Memory.UnmarshalTOML(value) }},
		{"history", func(c *NodeConfig) (string, bool) {
			history := cmp.Or(c.History, c.Timeouts.Snapshot, shardserver.DefaultVersionHorizonLag)
			return historyValue(history).String(), c.Group != CoordinatorGroup
		}, func(c *NodeConfig, value string) error { return (*historyValue)(&c.History).UnmarshalTOML(value) }},
		{"sessions_max", func(c *NodeConfig) (string, bool) {
			return strconv.Itoa(cmp.Or(c.SessionsMax, rpc.SessionsMaxDefault)), true
		}, func(c *NodeConfig, value string) (err error) {
			c.SessionsMax, err = strconv.Atoi(value)
			return err
		}},
		{"heartbeat", func(c *NodeConfig) (string, bool) {
			return WithDefaults(c.Timeouts).Heartbeat.String(), true
		}, func(c *NodeConfig, value string) error { return duration(&c.Timeouts.Heartbeat, value) }},
		{"view_change", func(c *NodeConfig) (string, bool) {
			return WithDefaults(c.Timeouts).ViewChange.String(), true
		}, func(c *NodeConfig, value string) error { return duration(&c.Timeouts.ViewChange, value) }},
		{SettingLeases, func(c *NodeConfig) (string, bool) {
			return strconv.FormatBool(UsesLeases(c)), true
		}, func(c *NodeConfig, value string) error {
			enabled, err := strconv.ParseBool(value)
			if err != nil {
				return fmt.Errorf("%w: leases is %.80q, need true or false", ErrConfig, value)
			}
			SetLeases(c, enabled)
			return nil
		}},
	}
}

// SettingKeys returns the keys of all settings, in a fixed order.
func SettingKeys() (keys []string) {
	for _, setting := range settingsTable() {
		keys = append(keys, setting.key)
	}
	return keys
}

// SplitNames splits a comma-separated setting.
func SplitNames(value string) []string {
	return strings.FieldsFunc(value, func(r rune) bool { return r == ',' })
}

// Settings returns the values of the settings that apply to the replica, by key.
func Settings(c *NodeConfig) map[string]string {
	values := map[string]string{}
	for _, setting := range settingsTable() {
		if value, ok := setting.get(c); ok {
			values[setting.key] = value
		}
	}
	return values
}

// ApplySettings copies a group's settings into the configuration of a new replica. Values equal to the default stay unset.
func ApplySettings(c *NodeConfig, values map[string]string) error {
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

// SettingsRequest returns the request for a group's settings, as the coordinator records them.
func SettingsRequest(group uint32) *pb.Request {
	return &pb.Request{Body: &pb.Request_Settings{Settings: &pb.SettingsRequest{Group: group}}}
}

// RecordedSettings returns the settings in the response to a SettingsRequest, by key.
func RecordedSettings(response *pb.Response) map[string]string {
	values := map[string]string{}
	for _, setting := range response.GetSettings().GetRecorded().GetSettings() {
		values[setting.GetKey()] = setting.GetValue()
	}
	return values
}

// sessionsMax is the largest allowed SessionsMax.
const sessionsMax = 1 << 20

// validateSettings checks the settings of a node that may be changed.
func validateSettings(timeouts Timeouts, sessions int, memory Size, history time.Duration) error {
	switch {
	case history != 0 && history != HistoryAuto && (history < historyMin || history > historyMax):
		return historyError(history.String())
	case history != 0 && timeouts.Snapshot != 0:
		return fmt.Errorf("%w: both history (%v) and its deprecated name, snapshot in [timeouts] (%v), are set: remove snapshot",
			ErrConfig, historyValue(history), timeouts.Snapshot)
	}
	if sessions < 0 || sessions > sessionsMax {
		return fmt.Errorf("%w: sessions_max is %d, need 1 to %d", ErrConfig, sessions, sessionsMax)
	}
	if err := validateMemory(memory); err != nil {
		return err
	}
	return timeouts.validate()
}

// Timeouts control failure detection within a group. They are the [timeouts] table of both files. The defaults suit one data
// center; distant sites need longer ones. All nodes of a group must have the same timeouts. Change them with a rolling restart.
type Timeouts struct {
	// Heartbeat is the interval of an idle primary's heartbeats; 0 means 50 ms.
	Heartbeat time.Duration `toml:"heartbeat,omitzero"`
	// ViewChange is the shortest time without a message from the primary after which a replica starts a view change;
	// the longest is twice that. 0 means 300 ms.
	ViewChange time.Duration `toml:"view_change,omitzero"`
	// Snapshot is the former name of NodeConfig.History. It allows at most 1 hour.
	Snapshot time.Duration `toml:"snapshot,omitzero"`
}

// Limits of Timeouts.
const (
	TimeoutMin = 10 * time.Millisecond
	TimeoutMax = time.Minute
	// heartbeatsMin is the number of heartbeats that may be lost before a view change starts.
	heartbeatsMin = 3
	snapshotMax   = time.Hour
)

// validate checks the range of each timeout, and their ratio.
func (t Timeouts) validate() error {
	full := WithDefaults(t)
	minimum := heartbeatsMin * full.Heartbeat // of view_change
	for _, field := range []struct {
		name           string
		value, minimum time.Duration
	}{{"heartbeat", full.Heartbeat, TimeoutMin}, {"view_change", full.ViewChange, min(minimum, TimeoutMax)}} {
		if field.value < TimeoutMin || field.value > TimeoutMax {
			return fmt.Errorf("%w: [timeouts] %s is %v, need %v to %v, with the unit: \"500ms\"",
				ErrConfig, field.name, field.value, field.minimum, TimeoutMax)
		}
	}
	if t.Snapshot != 0 && (t.Snapshot < historyMin || t.Snapshot > snapshotMax) {
		return fmt.Errorf("%w: [timeouts] snapshot is %v, need %v to %v", ErrConfig, t.Snapshot, historyMin, snapshotMax)
	}
	if full.ViewChange < minimum {
		return fmt.Errorf("%w: [timeouts] view_change is %v, but a heartbeat of %v requires at least %v; otherwise backups time out on a healthy primary",
			ErrConfig, full.ViewChange, full.Heartbeat, minimum)
	}
	return nil
}

// WithDefaults returns the timeouts with defaults for those that are zero.
func WithDefaults(t Timeouts) Timeouts {
	t.Heartbeat = cmp.Or(t.Heartbeat, vr.HeartbeatIntervalDefault)
	t.ViewChange = cmp.Or(t.ViewChange, vr.ViewChangeTimeoutMinDefault)
	return t
}

// Size is a number of bytes. In a file it is a number with a unit, such as "2GiB" or "1.5 GB", or 0; or "auto".
type Size int64

// MemoryAuto divides half of the process's memory among its shards.
const MemoryAuto Size = -1

// memoryMin is the smallest memory limit. Any transaction fits into it.
const memoryMin = 2 * txn.TxnBytesMax

type unit struct {
	name  string
	bytes float64
}

// units returns the units of a Size, in the order in which String prefers them.
func units() []unit {
	return []unit{
		{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"TB", 1e12}, {"GB", 1e9}, {"MB", 1e6}, {"kB", 1e3}, {"B", 1},
	}
}

// String returns the size with the largest unit of which it is a multiple.
func (s Size) String() string {
	if s == MemoryAuto {
		return "auto"
	}
	for _, unit := range units() {
		if s != 0 && s%Size(unit.bytes) == 0 {
			return strconv.FormatInt(int64(s)/int64(unit.bytes), 10) + unit.name
		}
	}
	return "0"
}

// MarshalText implements encoding.TextMarshaler.
func (s Size) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalTOML implements toml.Unmarshaler. The error is an ErrConfig.
func (s *Size) UnmarshalTOML(value any) error {
	text := strings.TrimSpace(fmt.Sprint(value))
	if text == "0" || text == "" {
		*s = 0
		return nil
	}
	if strings.EqualFold(text, "auto") {
		*s = MemoryAuto
		return nil
	}
	for _, unit := range units() {
		start := len(text) - len(unit.name)
		if start < 0 || !strings.EqualFold(text[start:], unit.name) {
			continue
		}
		number, err := strconv.ParseFloat(strings.TrimSpace(text[:start]), 64)
		if err != nil || math.IsNaN(number) || number < 0 || number*unit.bytes >= math.MaxInt64 {
			break
		}
		*s = Size(number * unit.bytes)
		return nil
	}
	return fmt.Errorf("%w: %.80q is not a size with a unit, such as \"2GiB\"", ErrConfig, text)
}

func validateMemory(memory Size) error {
	if memory != 0 && memory != MemoryAuto && memory < memoryMin {
		return fmt.Errorf("%w: memory is %v, need %v or more, with the unit: \"2GiB\"", ErrConfig, memory, Size(memoryMin))
	}
	return nil
}
