package config

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/datadir"
)

// ProcessSettings are the settings that the replicas of one process share.
type ProcessSettings struct {
	Address, Listen, Admin, Audit string
	SessionsMax                   int
	TLS                           *TLS // nil disables TLS
}

// CheckSameProcess returns an error if the replicas of these node files cannot run in one process. They must belong to
// different groups and have the same address. Each process-wide setting must be equal in all files that set it.
func CheckSameProcess(files []string, configs []*NodeConfig) error {
	_, err := MergeProcessSettings(files, configs)
	return err
}

// MergeProcessSettings returns the settings of a process that runs these replicas, or the error of CheckSameProcess. names
// identify the replicas in errors.
func MergeProcessSettings(names []string, configs []*NodeConfig) (*ProcessSettings, error) {
	if len(configs) == 0 {
		return nil, fmt.Errorf("%w: a node needs at least one replica", ErrConfig)
	}
	groups := map[uint32]string{}
	for i, cfg := range configs {
		other, twice := groups[cfg.Group]
		if twice && filepath.Clean(other) == filepath.Clean(names[i]) {
			return nil, fmt.Errorf("%w: %s is given twice", ErrConfig, names[i])
		}
		if twice {
			return nil, fmt.Errorf("%w: %s and %s both belong to %s; a process can host only one replica of each group", ErrConfig, other, names[i], groupname.Label(cfg.Group))
		}
		groups[cfg.Group] = names[i]
	}
	var p ProcessSettings
	var cluster, sessions, tlsSettings string
	for _, setting := range []struct {
		key    string
		of     func(*NodeConfig) string
		into   *string
		remedy string
	}{
		{"cluster", func(c *NodeConfig) string { return c.Cluster }, &cluster, "run each cluster in its own processes"},
		{"address", (*NodeConfig).Address, &p.Address, "run replicas with different addresses in separate processes"},
		{"listen", (*NodeConfig).explicitListen, &p.Listen, "use the same value in both files, or set it in only one"},
		{"admin", func(c *NodeConfig) string { return c.Admin }, &p.Admin, "use the same value in both files, or set it in only one"},
		{"audit", func(c *NodeConfig) string { return c.Audit }, &p.Audit, "set it in only one file"},
		{"sessions_max", (*NodeConfig).explicitSessionsMax, &sessions, "use the same value in both files, or set it in only one"},
		{"[tls]", func(c *NodeConfig) string { return c.TLS.String() }, &tlsSettings, "use the same value in both files, or set it in only one"},
	} {
		first := ""
		for i, cfg := range configs {
			switch value := setting.of(cfg); {
			case value == "" || value == *setting.into:
			case *setting.into == "":
				*setting.into, first = value, names[i]
			default:
				return nil, fmt.Errorf("%w: %s is %s in %s and %s in %s: %s", ErrConfig, setting.key, *setting.into, first, value, names[i], setting.remedy)
			}
		}
	}
	for _, cfg := range configs {
		p.SessionsMax = max(p.SessionsMax, cfg.SessionsMax)
		p.TLS = cmp.Or(p.TLS, cfg.TLS)
	}
	p.Listen = cmp.Or(p.Listen, p.Address)
	return &p, nil
}

// explicitListen returns Listen, or "" if it equals the replica's address, which init writes into every file.
func (c *NodeConfig) explicitListen() string {
	if c.Listen == c.Address() {
		return ""
	}
	return c.Listen
}

func (c *NodeConfig) explicitSessionsMax() string {
	if c.SessionsMax == 0 {
		return ""
	}
	return strconv.Itoa(c.SessionsMax)
}

// Process lists the replicas that run in one process: their node files and the parsed contents.
type Process struct {
	Files   []string
	Configs []*NodeConfig
}

// Processes groups node files by address, preserving their order. Replicas with the same address run in one process.
func Processes(files ...string) ([]*Process, error) {
	var processes []*Process
	at := map[string]*Process{}
	for _, file := range files {
		cfg, err := ReadNodeConfig(file)
		if err != nil {
			return nil, err
		}
		p := at[cfg.Address()]
		if p == nil {
			p = &Process{}
			at[cfg.Address()] = p
			processes = append(processes, p)
		}
		p.Files, p.Configs = append(p.Files, file), append(p.Configs, cfg)
	}
	return processes, nil
}

// ProcessesIn returns the processes for a replica's directory, or for a directory of such directories. If several replicas of a
// group have the same address, it returns only the latest, because the others cannot be members any more.
func ProcessesIn(directory string) ([]*Process, error) {
	if datadir.Exists(directory, NodeFile) {
		return Processes(filepath.Join(directory, NodeFile))
	}
	entries, err := os.ReadDir(directory)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	var files []string
	for _, entry := range entries {
		file := filepath.Join(directory, entry.Name(), NodeFile)
		if _, err := os.Stat(file); err == nil {
			files = append(files, file)
		}
	}
	processes, err := Processes(files...)
	for _, p := range processes {
		p.dropSuperseded()
	}
	return processes, err
}

// dropSuperseded keeps the replica with the highest id of each group.
func (p *Process) dropSuperseded() {
	var kept Process
	for i, cfg := range p.Configs {
		if !slices.ContainsFunc(p.Configs, func(c *NodeConfig) bool {
			return c.Cluster == cfg.Cluster && c.Group == cfg.Group && c.Replica > cfg.Replica
		}) {
			kept.Files, kept.Configs = append(kept.Files, p.Files[i]), append(kept.Configs, cfg)
		}
	}
	*p = kept
}

// FilesOfProcess returns the given node file and those in sibling directories whose replicas run in the same process, ordered
// by group.
func FilesOfProcess(file string) ([]string, error) {
	own, err := ReadNodeConfig(file)
	if err != nil {
		return nil, err
	}
	parent := filepath.Dir(filepath.Dir(file))
	entries, err := os.ReadDir(parent)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	found := map[uint32]*NodeConfig{own.Group: own}
	files := map[uint32]string{own.Group: file}
	for _, entry := range entries {
		name := filepath.Join(parent, entry.Name(), NodeFile)
		other, err := ReadNodeConfig(name)
		if err != nil || other.Cluster != own.Cluster || other.Address() != own.Address() || other.Group == own.Group {
			continue
		}
		// Of a group's successive replicas at this address, only the latest can be a member.
		if before := found[other.Group]; before == nil || before.Replica < other.Replica {
			found[other.Group], files[other.Group] = other, name
		}
	}
	sorted := make([]string, 0, len(files))
	for _, group := range slices.Sorted(maps.Keys(files)) {
		sorted = append(sorted, files[group])
	}
	return sorted, nil
}
