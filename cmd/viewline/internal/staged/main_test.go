package staged

import (
	"testing"

	"github.com/viewline/viewline/internal/testutil"
)

func TestMain(m *testing.M) { testutil.Main(m) }
