package server

import (
	"os"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/shardserver"
)

func newMutantShard(options shardserver.Options) (*shardserver.Server, error) {
	return shardserver.New(omit.In(omit.Set(os.Getenv("VIEWLINE_TEST_OMIT_HISTORY")), options))
}
