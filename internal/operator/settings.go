package operator

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// SettingAdministrators is the key of the administrators in Replica.Settings. The value has their names, sorted and
// separated by commas.
const SettingAdministrators = "administrators"

// SettingValues returns the values that replicas report for a setting, each with the addresses of their nodes.
func SettingValues(replicas []Replica, key string) map[string][]string {
	addresses := map[string][]string{}
	for i := range replicas {
		r := &replicas[i]
		if value, has := r.Settings[key]; has && !slices.Contains(addresses[value], r.Address) {
			addresses[value] = append(addresses[value], r.Address)
		}
	}
	return addresses
}

// SettingsWarning returns a line for each setting that differs among the members of a group, or "". Administrators are
// compared among all nodes. Groups with the same difference share a line.
func SettingsWarning(replicas []Replica) string {
	var lines []string
	compare := func(replicas []Replica, key string) {
		values := SettingValues(replicas, key)
		var parts []string
		for _, value := range slices.Sorted(maps.Keys(values)) {
			parts = append(parts, fmt.Sprintf("%q at %s", value, strings.Join(values[value], ", ")))
		}
		line := fmt.Sprintf("Nodes disagree on %s: %s. Edit their node.toml files, and restart them.", key, strings.Join(parts, "; "))
		if len(values) > 1 && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	compare(replicas, SettingAdministrators)
	groups, keys := map[uint32][]Replica{}, map[string]bool{}
	for _, r := range replicas {
		groups[r.Group] = append(groups[r.Group], r)
		for key := range r.Settings {
			keys[key] = true
		}
	}
	delete(keys, SettingAdministrators)
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			compare(groups[group], key)
		}
	}
	if more := len(lines) - namedMax; more > 0 {
		lines = append(lines[:namedMax], fmt.Sprintf("There are %d more differences; see the settings in: viewline status -o json", more))
	}
	return strings.Join(lines, "\n")
}
