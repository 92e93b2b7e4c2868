//go:build e2e

package server

import (
	"testing"

	"github.com/viewline/viewline/internal/server/config"
)

func TestJoinScenariosOnRaft(t *testing.T) {
	for name, scenario := range map[string]func(*fleet){
		"repair, drain and remove": repairDrainAndRemove,
		"shrink and move":          shrinkAndMove,
		"new addresses":            returnAtNewAddresses,
		"forming":                  refuseClientsWhileForming,
		"no leaks":                 func(f *fleet) { addAndRemoveReplicas(f, 100) },
	} {
		t.Run(name, func(t *testing.T) { runFleet(t, config.BackendRaft, scenario) })
	}
}
