package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// commandsInsteadOf maps the names that users know from other tools, such as etcdctl, cockroach and fdbcli, to the
// commands for the same task. A key lists names, and writes that of a subcommand as PARENT/NAME.
func commandsInsteadOf() map[string][]string {
	return map[string][]string{
		"set write insert":                 {"put"},
		"cas":                              {"put --if-value"},
		"lease":                            {"put --ttl", "lock"},
		"elect mutex flock":                {"lock"},
		"incr decr increment":              {"add"},
		"rm remove unset clear":            {"delete"},
		"clearrange":                       {"delete --prefix"},
		"ls list keys range getrange":      {"scan"},
		"getrangekeys":                     {"scan --keys-only"},
		"begin commit":                     {"txn", "shell"},
		"sql exec":                         {"shell"},
		"dump":                             {"export", "backup"},
		"snapshot":                         {"backup", "restore"},
		"undo undelete flashback rollback": {"revert"},
		"auth role":                        {"user"},
		"serve server start-single-node":   {"start"},
		"endpoint alarm":                   {"status"},
		"configure":                        {"plan"},
		"decommission exclude":             {"nodes drain", "nodes remove"},
		"drain":                            {"nodes drain"},
		"maintenance":                      {"nodes hold"},
		"quit kill":                        {"nodes stop"},
		"move-leader":                      {"transfer"},
		"locate":                           {"where"},
		"hotrange":                         {"hot"},
		"workload check":                   {"bench"},
		"bench/replication":                {"bench backends"},
		"nodes/status nodes/ls":            {"nodes list"},
		"nodes/decommission":               {"nodes drain", "nodes remove"},
		"member/promote":                   {"member add"},
		"member/update":                    {"member replace"},
		"user/get":                         {"user show"},
		"user/delete":                      {"user remove"},
		"user/passwd":                      {"user token"},
		"user/grant-role":                  {"user grant"},
		"user/revoke-role":                 {"user revoke"},
		"cert/create-ca":                   {"cert authority"},
		"cert/create-node":                 {"cert node"},
		"cert/create-client":               {"cert user"},
		"cert/list":                        {"cert show"},
	}
}

// flagInsteadOf returns the flag with the same purpose as one of another tool, or "".
func flagInsteadOf(name string) string {
	return map[string]string{
		"endpoints": "coordinators", "host": "coordinators", "cluster-file": "coordinators",
		"cacert": "identity", "cert": "identity", "certs-dir": "identity",
		"write-out": "output", "command-timeout": "timeout", "rev": "at",
		"data-dir": "dir", "store": "dir", "listen-addr": "listen", "advertise-addr": "advertise",
	}[name]
}

// RejectUnknownCommand returns an error for an unknown command, with suggestions.
func RejectUnknownCommand(parent *cobra.Command, arguments []string) error {
	if len(arguments) == 0 {
		return nil
	}
	if matches := suggestCommands(parent, arguments[0]); len(matches) > 0 {
		return Usagef("unknown command %q; did you mean %s?", arguments[0], strings.Join(matches, " or "))
	}
	return Usagef("unknown command %q", arguments[0])
}

func suggestCommands(parent *cobra.Command, word string) []string {
	name := strings.ToLower(word)
	if parent.HasParent() {
		name = parent.Name() + "/" + name
	}
	for names, commands := range commandsInsteadOf() {
		if slices.Contains(strings.Fields(names), name) {
			return commands
		}
	}
	return closestCommands(parent, word)
}

// closestCommands returns the commands of which a word is the beginning or a misspelling. Two edits turn a short word
// into an unrelated one, so there they count only if they exchange letters.
func closestCommands(parent *cobra.Command, word string) []string {
	const distanceMax, shortMax = 2, 5
	letters := func(text string) string { return string(slices.Sorted(slices.Values([]byte(strings.ToLower(text))))) }
	for distance := range min(distanceMax+1, len(word)) {
		parent.SuggestionsMinimumDistance = distance
		matches := slices.DeleteFunc(parent.SuggestionsFor(word), func(name string) bool {
			return distance == distanceMax && len(word) <= shortMax && letters(name) != letters(word)
		})
		if len(matches) > 0 {
			return matches
		}
	}
	return nil
}
