package server

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/solewriters"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

func TestCommitsFromBeginSurviveMovesAndRestarts(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{Shards: 2}, func(f *fleet) {
		all := f.found(3)
		c, none := f.manager(all...), manage.ChangeOptions{}
		f.settle(c)
		finish := solewriters.Start(f, f.clerk(clerk.Hooks{}, all...), 50*time.Millisecond)
		require.Equal(f, []int{256, 256, 256, 256}, f.moved(c)(c.AddShards(f.ctx, 2, none)))
		require.Equal(f, []int{0, 512, 512, 0}, f.moved(c)(c.RemoveShards(f.ctx, []uint32{1, 4}, none)))
		for _, i := range all {
			require.NoError(f, f.stop(i))
			f.start(i, all...)
			f.settle(c)
		}
		finish()
	})
}
