package server

import (
	"os"
	"strconv"

	"github.com/viewline/viewline/internal/base/omit"
)

func omittedHistoryRules() omit.Set {
	set, _ := strconv.ParseUint(os.Getenv("VIEWLINE_TEST_OMIT_HISTORY"), 10, 64) // 0 if it is not set
	return omit.Set(set)
}
