package provision

import (
	"fmt"
	"path/filepath"

	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
)

// HasStarted reports whether a data directory has storage of any backend, or may have.
func HasStarted(data string) bool {
	for _, impl := range backend.All() {
		if started, err := impl.HasStorage(data); started || err != nil {
			return true
		}
	}
	return false
}

// ReplicasToAdopt returns the replicas in a locked directory that has no Record: none, those of a standalone store, or those that
// init has created for the node at an address. In the last case, initialized is set.
func ReplicasToAdopt(directory, address string) (configs []*config.NodeConfig, initialized bool, err error) {
	var files []string
	if initialized = !datadir.Exists(directory, standaloneFile); initialized {
		processes, err := config.ProcessesIn(directory)
		if err != nil || len(processes) == 0 {
			return nil, false, err
		}
		if len(processes) > 1 {
			return nil, false, &InitDirectoryError{Directory: directory, Processes: processes}
		}
		files = processes[0].Files
	} else if files = StandaloneFiles(directory); !standaloneExists(directory, files) {
		return nil, false, nil // its creation was interrupted
	} else if err := checkFilesExist(files); err != nil {
		return nil, false, err
	}
	for _, file := range files {
		cfg, err := config.ReadNodeConfig(file)
		switch {
		case err != nil:
			return nil, false, err
		case datadir.IsRestoring(cfg.Data):
			return nil, false, fmt.Errorf("%w: %s is being restored; finish the restore without --join, "+
				"such as with viewline restore --into", config.ErrConfig, directory)
		case config.IsWitness(cfg) || config.WitnessOf(cfg.Members) != 0:
			return nil, false, fmt.Errorf("%w: %s: viewline start --join does not support groups with a witness", config.ErrConfig, file)
		case file != filepath.Join(directory, config.NodeName(cfg.Group, cfg.Replica), config.NodeFile):
			return nil, false, fmt.Errorf("%w: %s must be in a directory named %s directly under --dir", config.ErrConfig, file, config.NodeName(cfg.Group, cfg.Replica))
		case initialized && cfg.Address() != address:
			return nil, false, fmt.Errorf("%w: %s has address %s, not %s: pass it as --listen or --advertise", config.ErrConfig, file, cfg.Address(), address)
		}
		configs = append(configs, cfg)
	}
	return configs, initialized, nil
}
